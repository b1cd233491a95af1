// Command web is the workload of the tests with kubelets: an HTTP server on port 8080. With the
// name pause it only waits, as the sandbox container of every pod does.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
)

func main() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	if filepath.Base(os.Args[0]) != "pause" {
		name, _ := os.Hostname()
		handler := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) }
		go func() { log.Fatal(http.ListenAndServe(":8080", http.HandlerFunc(handler))) }()
	}
	<-stop
}
