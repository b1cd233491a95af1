// Package browser looks at the node's page as its readers do: in a headless Chromium.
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

// A Look is how a reader sees the page.
type Viewport struct {
	Name          string
	Width, Height int64
	Dark, Phone   bool
}

// Looks are those that the page is made for.
var Viewports = []Viewport{
	{Name: "desktop", Width: 1200, Height: 900},
	{Name: "desktop-dark", Width: 1200, Height: 900, Dark: true},
	{Name: "phone", Width: 390, Height: 844, Phone: true},
	{Name: "phone-dark", Width: 390, Height: 844, Phone: true, Dark: true},
}

// Find is the path of Chromium; empty: there is none on PATH.
func FindChromium() string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// A Browser has one tab. It is to be used by one goroutine at a time.
type Browser struct {
	ctx     context.Context
	mu      sync.Mutex
	console []string
}

// Open starts the Chromium at path, and opens the page at url. end ends it.
func Open(ctx context.Context, path, url string) (b *Browser, closeBrowser func(), err error) {
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.StartTimeout(time.Minute),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true))
	if os.Geteuid() == 0 { // it does not start otherwise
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

// Complaints are what the browser's console has had to say against the page.
func (b *Browser) ConsoleMessages() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.console
}

// Text evaluates an expression in the page, and returns the result as text.
func (b *Browser) Eval(expression string) (string, error) {
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("String("+expression+")"))
	if err != nil {
		return "", fmt.Errorf("%s: %w", expression, err)
	}
	return text, nil
}

// Until waits until an expression is true in the page. Its error has what the page shows instead.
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
	return fmt.Errorf("it did not come to this within %s: %s\nthe page:\n%s\nthe console: %q", timeout, expression, text, b.ConsoleMessages())
}

// Type presses keys, as package kb of chromedp names them.
func (b *Browser) Type(keys string) error { return chromedp.Do(b.ctx, chromedp.KeyEvent(keys)) }

// Picture is the page as a PNG: the whole, or what the screen has room for.
func (b *Browser) Screenshot(vp Viewport, viewportOnly bool) ([]byte, error) {
	scheme, size := "light", []chromedp.EmulateViewportOption{chromedp.EmulateScale(1)}
	if vp.Dark {
		scheme = "dark"
	}
	if vp.Phone {
		size = []chromedp.EmulateViewportOption{chromedp.EmulateScale(2), chromedp.EmulateMobile, chromedp.EmulateTouch}
	}
	err := chromedp.Do(b.ctx, chromedp.EmulateViewport(vp.Width, vp.Height, size...), chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
		_, err := cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
		return err
	}), chromedp.Sleep(1500*time.Millisecond)) // the lanes are drawn anew each second
	if err != nil {
		return nil, fmt.Errorf("have the page look like %s: %w", vp.Name, err)
	}
	capture := chromedp.FullScreenshot(100)
	if viewportOnly {
		capture = chromedp.CaptureScreenshot()
	}
	png, err := chromedp.Run(b.ctx, capture)
	if err != nil {
		return nil, fmt.Errorf("take a picture of %s: %w", vp.Name, err)
	}
	return png, nil
}
