// Package services verifies that the examples in deploy/examples behave as docs/recipes.md
// describes. The tests run the real Debian programs on hosts with separate file systems and process
// trees, and use clients that record every failure.
package services
