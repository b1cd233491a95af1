// Package render formats the human-readable output of the command line: status, doctor, the event
// history, explain timing, and the report on a daemon that does not respond.
package render
