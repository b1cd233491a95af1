package vmac

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [Devices.List].
func (ds *Devices) Leftovers(tag string) ([]Device, error) { return ds.List(tag) }
