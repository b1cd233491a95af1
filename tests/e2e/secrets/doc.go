// Package secrets tests that no secret reaches the HTTP port, the metrics, the log or the support
// bundle. It puts a different marker into every place that can hold a secret, makes things go wrong
// around each, and searches for the markers.
package secrets
