package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/tests/e2e/browser"
	"github.com/quorate/quorate/tests/e2e/lab"
)

// pageTimeout limits the wait for the web UI to show the failover.
const pageTimeout = 30 * time.Second

// screenshot takes screenshots of a node's web UI, with the last failover selected.
func (r *recorder) screenshot(ctx context.Context, n *lab.Node) error {
	path := browser.FindChromium()
	if path == "" {
		return errors.New("screenshots need chromium (apt-get install chromium)")
	}
	address, closeProxy, err := n.ProxyHTTP()
	if err != nil {
		return err
	}
	defer closeProxy()
	b, closeBrowser, err := browser.Open(ctx, path, address)
	if err != nil {
		return err
	}
	defer closeBrowser()
	if err := b.WaitFor(`[...document.querySelectorAll('.event')].find((e) => /owner-lost.*without an owner/s.test(e.innerText))?.click() ?? `+
		`!document.querySelector('#change').hidden`, pageTimeout); err != nil {
		return err
	}
	if _, err := b.Eval("scrollTo(0, 0)"); err != nil { // the selection has scrolled past the headline
		return err
	}
	for _, viewport := range browser.Viewports {
		fmt.Println("page", viewport.Name)
		png, err := b.Screenshot(viewport, viewport.Phone)
		if err == nil {
			err = os.WriteFile(filepath.Join(r.out, "page-"+viewport.Name+".png"), png, 0o644)
		}
		if err != nil {
			return fmt.Errorf("take screenshot %s: %w", viewport.Name, err)
		}
	}
	return nil
}
