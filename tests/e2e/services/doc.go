// Package services has the examples of deploy/examples do what docs/services.md says of them: with the real programs as
// Debian has them, on hosts with files and processes of their own, and clients that notice what fails.
package services
