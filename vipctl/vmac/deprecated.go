package vmac

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [Devices.List].
func (ds *Devices) Leftovers(tag string) ([]Device, error) { return ds.List(tag) }

// Deprecated: use [Devices.SetUp].
func (ds *Devices) Raise(d Device) (err error) { return ds.SetUp(d) }

// Deprecated: use [Devices.SetDown].
func (ds *Devices) Lower(d Device) error { return ds.SetDown(d) }
