package nodestatus

// UnappliedFile describes a configuration file whose vips, checks or hooks were edited but not
// applied to the cluster.
type UnappliedFile struct {
	Path string `json:"path"` // Path of the file.
	Hint string `json:"do"`   // How to activate the edits.
}
