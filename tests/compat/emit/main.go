// Command emit prints samples of the data that this version writes, as fixtures for tests/compat.
package main

import (
	"fmt"
	"os"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/compat"
)

func main() {
	if err := compat.Emit(os.Stdout, os.Args[1], fsm.Level); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
