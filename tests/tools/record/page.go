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

// pageTime bounds how long the page may take to show what the picture is to show.
const pageTime = 30 * time.Second

// photograph takes pictures of a node's page, with the last failover chosen.
func (s *studio) photograph(ctx context.Context, n *lab.Node) error {
	path := browser.FindChromium()
	if path == "" {
		return errors.New("this needs chromium (apt-get install chromium)")
	}
	address, end, err := n.ProxyHTTP()
	if err != nil {
		return err
	}
	defer end()
	b, closeBrowser, err := browser.Open(ctx, path, address)
	if err != nil {
		return err
	}
	defer closeBrowser()
	if err := b.WaitFor(`[...document.querySelectorAll('.event')].find((e) => /owner-lost.*without an owner/s.test(e.innerText))?.click() ?? `+
		`!document.querySelector('#change').hidden`, pageTime); err != nil {
		return err
	}
	for _, l := range browser.Viewports {
		fmt.Println("page", l.Name)
		png, err := b.Screenshot(l, l.Phone)
		if err == nil {
			err = os.WriteFile(filepath.Join(s.out, "page-"+l.Name+".png"), png, 0o644)
		}
		if err != nil {
			return fmt.Errorf("picture %s: %w", l.Name, err)
		}
	}
	return nil
}
