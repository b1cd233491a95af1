// Package browser drives a headless Chromium, to test a node's web UI and the manual's web site as
// users see them.
package browser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// A Viewport describes the screen size, colour scheme and device type to emulate.
type Viewport struct {
	Name          string
	Width, Height int64
	Dark, Phone   bool
}

// Viewports lists the viewports that the web UI is designed for.
var Viewports = []Viewport{
	{Name: "desktop", Width: 1200, Height: 900},
	{Name: "desktop-dark", Width: 1200, Height: 900, Dark: true},
	{Name: "phone", Width: 390, Height: 844, Phone: true},
	{Name: "phone-dark", Width: 390, Height: 844, Phone: true, Dark: true},
}

// FindChromium returns the path of Chromium, or "" if it is not on PATH.
func FindChromium() string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// A Browser is a Chromium instance with a single tab. It is not safe for concurrent use.
type Browser struct {
	ctx     context.Context
	mu      sync.Mutex
	console []string
}

// Open starts the Chromium binary at path and navigates to url. The caller must call closeBrowser
// to stop the browser.
func Open(ctx context.Context, path, url string) (b *Browser, closeBrowser func(), err error) {
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
		chromedp.StartTimeout(3*time.Minute),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true))
	if os.Geteuid() == 0 { // Chromium's sandbox does not start as root
		opts = append(opts, chromedp.NoSandbox)
	}
	ctx, stop := chromedp.NewExecAllocator(ctx, opts...)
	b = &Browser{}
	tab, closeTab := chromedp.NewContext(ctx, chromedp.WithBrowserOption(chromedp.WithConsolef(b.logConsole)))
	closeBrowser = func() { closeTab(); stop() }
	b.ctx = tab
	if err := chromedp.Do(tab, chromedp.Navigate(url)); err != nil {
		closeBrowser()
		return nil, nil, fmt.Errorf("open %s in %s: %w", url, path, err)
	}
	return b, closeBrowser, nil
}

func (b *Browser) logConsole(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.console = append(b.console, fmt.Sprintf(format, args...))
}

// ConsoleMessages returns the messages that the browser console has logged so far.
func (b *Browser) ConsoleMessages() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.console
}

// Eval evaluates a JavaScript expression in the page and returns the result as a string.
func (b *Browser) Eval(expression string) (string, error) {
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("String("+expression+")"))
	if err != nil {
		return "", fmt.Errorf("evaluate %s: %w", expression, err)
	}
	return text, nil
}

// WaitFor polls until a JavaScript expression is true. On timeout, the error includes the text of
// the page and the console messages.
func (b *Browser) WaitFor(expression string, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if result, err := b.Eval("Boolean(" + expression + ")"); err != nil || result == "true" {
			return err
		}
	}
	text, err := b.Eval("document.body.innerText")
	if err != nil {
		return err
	}
	return fmt.Errorf("timed out after %s waiting until this is true in the page: %s\npage:\n%s\nconsole: %q",
		timeout, expression, text, b.ConsoleMessages())
}

// Reload reloads the page.
func (b *Browser) Reload() error { return chromedp.Do(b.ctx, chromedp.Reload()) }

// Type sends key presses, named as in chromedp's kb package.
func (b *Browser) Type(keys string) error { return chromedp.Do(b.ctx, chromedp.KeyEvent(keys)) }

// SetViewport makes the browser render the page in vp.
func (b *Browser) SetViewport(vp Viewport) error {
	scheme := "light"
	size := []chromedp.EmulateViewportOption{chromedp.EmulateScale(1)}
	if vp.Dark {
		scheme = "dark"
	}
	if vp.Phone {
		size = []chromedp.EmulateViewportOption{chromedp.EmulateScale(2), chromedp.EmulateMobile, chromedp.EmulateTouch}
	}
	err := chromedp.Do(b.ctx, chromedp.EmulateViewport(vp.Width, vp.Height, size...),
		chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
			features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
			_, err := cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
			return err
		}),
		// Wait for the timeline lanes, which are redrawn every second.
		chromedp.Sleep(1500*time.Millisecond))
	if err != nil {
		return fmt.Errorf("emulate the viewport %s: %w", vp.Name, err)
	}
	return nil
}

// Screenshot returns a PNG of the page as rendered in vp. It captures the full page unless
// viewportOnly is set.
func (b *Browser) Screenshot(vp Viewport, viewportOnly bool) ([]byte, error) {
	if err := b.SetViewport(vp); err != nil {
		return nil, err
	}
	capture := chromedp.FullScreenshot(100)
	if viewportOnly {
		capture = chromedp.CaptureScreenshot()
	}
	png, err := chromedp.Run(b.ctx, capture)
	if err != nil {
		return nil, fmt.Errorf("take a screenshot in the viewport %s: %w", vp.Name, err)
	}
	return png, nil
}
