//go:build peers

package console_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// browser is a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func startBrowser(t *testing.T) *browser {
	t.Helper()
	tools.Need(t, "chromium")
	// t.Context would end the browser before the cleanups close its tabs.
	ctx, cancel := chromedp.NewContext(context.Background(),
		chromedp.WithAllocatorOptions(chromedp.ExecPath("chromium"), chromedp.DisableGPU,
			chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true)))
	launch(ctx, t, cancel)
	return &browser{t: t, ctx: ctx}
}

// launch starts the browser or the tab of a context. A deadline on the context would also limit its lifetime.
func launch(ctx context.Context, t *testing.T, cancel context.CancelFunc) {
	t.Helper()
	stop := sync.OnceFunc(cancel)
	t.Cleanup(stop)
	timeout := time.AfterFunc(waitTimeout, stop)
	defer timeout.Stop()
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
}

// tab is one page of a person. Each has cookies of its own.
type tab struct {
	t   *testing.T
	ctx context.Context
	url string
}

// open opens a tab. Exceptions in its scripts and violations of the content security policy fail the test.
func (b *browser) open(url string) *tab {
	b.t.Helper()
	var mu sync.Mutex
	var problems []error
	b.t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		for _, err := range problems {
			b.t.Errorf("the browser reports: %v", err)
		}
	})
	ctx, cancel := chromedp.NewContext(b.ctx, chromedp.WithNewBrowserContext(), chromedp.WithListener(func(event any) {
		mu.Lock()
		defer mu.Unlock()
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			problems = append(problems, &chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails})
		case *log.EventEntryAdded:
			if e.Entry.Source == log.EntrySourceSecurity {
				problems = append(problems, fmt.Errorf("%s: %s", e.Entry.URL, e.Entry.Text))
			}
		}
	}))
	launch(ctx, b.t, cancel)
	p := &tab{t: b.t, ctx: ctx, url: url}
	p.size(1180, 720, false)
	p.visit("/")
	return p
}

// runAction runs an action in a tab, with a timeout.
func runAction[T any](p *tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func (p *tab) do(action chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	if _, err := runAction(p, action); err != nil {
		p.t.Fatal(err)
	}
}

func (p *tab) size(width, height int64, mobile bool) {
	p.t.Helper()
	var options []chromedp.EmulateViewportOption
	if mobile {
		options = append(options, chromedp.EmulateMobile)
	}
	p.do(chromedp.EmulateViewport(width, height, options...))
}

// dark switches between the dark and the light colors.
func (p *tab) dark(on bool) {
	p.t.Helper()
	scheme := &emulation.MediaFeature{Name: "prefers-color-scheme", Value: "light"}
	if on {
		scheme.Value = "dark"
	}
	p.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{scheme}})
		return err
	}))
}

// run runs a script in the page and returns its value as text.
func (p *tab) run(script string) string {
	p.t.Helper()
	value, left := p.evaluate(script)
	if left {
		p.t.Fatalf("the page was left during %s", script)
	}
	return value
}

// evaluate is run for scripts that run while another page may be loaded. left reports that it was.
func (p *tab) evaluate(script string) (value string, left bool) {
	p.t.Helper()
	result, err := runAction(p, chromedp.Evaluate[any](script))
	if e, ok := errors.AsType[*cdproto.Error](err); ok && (strings.Contains(e.Message, "navigated") || strings.Contains(e.Message, "context")) {
		return "", true
	}
	if err != nil {
		p.t.Fatalf("%s: %v", script, err)
	}
	return fmt.Sprint(result), false
}

// waitFor waits until a condition of the page is true.
func (p *tab) waitFor(condition string) {
	p.t.Helper()
	err := testkit.Poll(p.t.Context(), condition, func() bool {
		now, _ := p.evaluate("Boolean(document.readyState == 'complete' && (" + condition + "))")
		return now == "true"
	}, testkit.Every(20*time.Millisecond))
	if err != nil {
		p.t.Fatalf("%v\n%s", err, p.text())
	}
}

// leave does something that loads another page, and waits for that page.
func (p *tab) leave(script string) {
	p.t.Helper()
	// The browser can keep a page with its variables, and show it again after history.back().
	p.evaluate("window.left = true; addEventListener('pageshow', e => { window.left &&= !e.persisted }); " + script + "; 0")
	p.waitFor("!window.left && location.href != 'about:blank'")
}

func (p *tab) visit(path string) {
	p.t.Helper()
	p.leave(fmt.Sprintf("location.href = %q", p.url+path))
}

func (p *tab) text() string {
	p.t.Helper()
	return p.run("document.body.innerText")
}

// fill fills in fields of the form that sends to a path.
func (p *tab) fill(action string, fields map[string]string) {
	p.t.Helper()
	for name, value := range fields {
		p.run(fmt.Sprintf(`{const f = document.querySelector('form[action=%q] [name=%q]'); f.value = %q; `+
			`f.dispatchEvent(new Event("input", {bubbles: true}))}; 0`, action, name, value))
	}
}

// send clicks the button of a form.
func (p *tab) send(action string) {
	p.t.Helper()
	p.leave(fmt.Sprintf(`document.querySelector('form[action=%q] > button, form[action=%[1]q] .actions button').click()`, action))
}

// press presses a key.
func (p *tab) press(key string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(key))
}

// wants fails the test unless the page has a text.
func (p *tab) wants(texts ...string) {
	p.t.Helper()
	have := p.text()
	for _, text := range texts {
		if !strings.Contains(have, text) {
			p.t.Errorf("%s does not say %q:\n%s", p.run("location.pathname + location.search"), text, have)
		}
	}
}

// picture saves what the page looks like, if the test is asked for pictures.
func (p *tab) picture(name string) {
	p.t.Helper()
	if *pictures == "" {
		return
	}
	png, err := runAction(p, chromedp.CaptureScreenshot())
	if err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(*pictures, name+".png"), png, 0o644); err != nil {
		p.t.Fatal(err)
	}
}
