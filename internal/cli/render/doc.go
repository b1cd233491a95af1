// Package render formats the human-readable output that several parts of the command line share.
// Each file covers one subject: the status, the report on a daemon that does not respond, the
// doctor's report, the events, and the timing report.
//
// Functions named Write append to a termui.Page. The others return text, cells or styles from which
// the caller builds its own tables.
package render
