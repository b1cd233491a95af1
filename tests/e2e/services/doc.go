// Package services verifies that the examples in deploy/examples behave as the manual describes. The
// tests run the real programs on hosts with separate file systems and process trees, and use
// clients that record every failure.
package services
