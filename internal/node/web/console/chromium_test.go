//go:build peers

package console_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// browser is a headless Chromium, driven by the DevTools protocol over a pipe.
type browser struct {
	t         *testing.T
	in        io.Writer
	responses chan response
	last      int
}

// response is a message of the browser: the response to a command, or an event.
type response struct {
	ID     int             `json:"id"`
	Method string          `json:"method"`
	Params json.RawMessage `json:"params"`
	Result json.RawMessage `json:"result"`
	Error  *struct {
		Message string `json:"message"`
	} `json:"error"`
}

func startBrowser(t *testing.T) *browser {
	t.Helper()
	tools.Need(t, "chromium")
	dir, err := os.MkdirTemp("", "barnabas-chromium-")
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--headless", "--remote-debugging-pipe", "--user-data-dir=" + dir, "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars"}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // Chromium does not start as root otherwise
	}
	cmd := exec.Command("chromium", args...)
	toBrowser, in, err1 := os.Pipe()
	out, fromBrowser, err2 := os.Pipe()
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	cmd.ExtraFiles = []*os.File{toBrowser, fromBrowser}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	toBrowser.Close()
	fromBrowser.Close()
	b := &browser{t: t, in: in, responses: make(chan response, 1000)}
	go func() {
		defer close(b.responses)
		r := bufio.NewReader(out)
		for {
			message, err := r.ReadBytes(0)
			if err != nil {
				return
			}
			var a response
			if json.Unmarshal(message[:len(message)-1], &a) == nil && (a.ID != 0 || a.Method == "Runtime.exceptionThrown" || a.Method == "Log.entryAdded") {
				b.responses <- a
			}
		}
	}()
	t.Cleanup(func() {
		in.Write([]byte(`{"id":1000000,"method":"Browser.close"}` + "\x00"))
		done := make(chan error, 1)
		go func() { done <- cmd.Wait() }()
		select {
		case <-done:
		case <-time.After(10 * time.Second):
			cmd.Process.Kill()
			<-done
		}
		in.Close()
		out.Close()
		// Processes of the browser may write there a little longer.
		err := testkit.Poll(context.Background(), "the removal of "+dir, func() error { return os.RemoveAll(dir) }, testkit.Within(10*time.Second))
		if err != nil {
			t.Log(err)
		}
	})
	return b
}

// call sends a command of the DevTools protocol.
func (b *browser) call(session, method string, params any, result any) {
	b.t.Helper()
	if err := b.try(session, method, params, result); err != nil {
		b.t.Fatal(err)
	}
}

// errLeft says that the page of a command has been left before the response.
var errLeft = errors.New("the page has been left")

// try is call for commands that may fail because a page is left. Errors of scripts and rejected content that the browser
// reports fail the test.
func (b *browser) try(session, method string, params any, result any) error {
	b.t.Helper()
	b.last++
	message, err := json.Marshal(map[string]any{"id": b.last, "method": method, "params": params, "sessionId": session})
	if session == "" {
		message, err = json.Marshal(map[string]any{"id": b.last, "method": method, "params": params})
	}
	if err == nil {
		_, err = b.in.Write(append(message, 0))
	}
	if err != nil {
		b.t.Fatal(err)
	}
	late := time.After(waitTimeout)
	for {
		select {
		case a, open := <-b.responses:
			switch {
			case !open:
				b.t.Fatalf("the browser ended at %s", method)
			case a.ID == 0:
				// Of the log, only what the content security policy rejects is an error here.
				if a.Method != "Log.entryAdded" || strings.Contains(string(a.Params), `"source":"security"`) {
					b.t.Errorf("the browser reports %s: %s", a.Method, a.Params)
				}
				continue
			case a.ID != b.last:
				continue
			case a.Error != nil && (strings.Contains(a.Error.Message, "navigated") || strings.Contains(a.Error.Message, "context")):
				return errLeft
			case a.Error != nil:
				return fmt.Errorf("%s: %s", method, a.Error.Message)
			case result == nil:
				return nil
			}
			return json.Unmarshal(a.Result, result)
		case <-late:
			b.t.Fatalf("%s: no response", method)
		}
	}
}

// tab is one page of a person. Each has cookies of its own.
type tab struct {
	*browser
	session string
	url     string
}

func (b *browser) open(url string) *tab {
	b.t.Helper()
	var context struct{ BrowserContextID string }
	b.call("", "Target.createBrowserContext", map[string]any{}, &context)
	var target struct{ TargetID string }
	b.call("", "Target.createTarget", map[string]any{"url": "about:blank", "browserContextId": context.BrowserContextID}, &target)
	var attached struct{ SessionID string }
	b.call("", "Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &attached)
	p := &tab{browser: b, session: attached.SessionID, url: url}
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		p.call(p.session, domain+".enable", map[string]any{}, nil)
	}
	p.size(1180, 720, false)
	p.visit("/")
	return p
}

func (p *tab) size(width, height int, mobile bool) {
	p.t.Helper()
	p.call(p.session, "Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": mobile}, nil)
}

// dark switches between the dark and the light colors.
func (p *tab) dark(on bool) {
	p.t.Helper()
	value := map[bool]string{false: "light", true: "dark"}[on]
	p.call(p.session, "Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": value}}}, nil)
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
	var result struct {
		Result struct {
			Value any
		}
		ExceptionDetails *struct {
			Text      string
			Exception struct{ Description string }
		}
	}
	if err := p.try(p.session, "Runtime.evaluate", map[string]any{"expression": script, "returnByValue": true}, &result); errors.Is(err, errLeft) {
		return "", true
	} else if err != nil {
		p.t.Fatal(err)
	}
	if e := result.ExceptionDetails; e != nil {
		p.t.Fatalf("%s: %s %s", script, e.Text, e.Exception.Description)
	}
	return fmt.Sprint(result.Result.Value), false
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
	p.evaluate("window.left = true; " + script + "; 0")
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
func (p *tab) press(key string, code int) {
	p.t.Helper()
	for _, kind := range []string{"keyDown", "keyUp"} {
		p.call(p.session, "Input.dispatchKeyEvent", map[string]any{"type": kind, "key": key, "windowsVirtualKeyCode": code}, nil)
	}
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
	var shot struct{ Data []byte } // in base64, as JSON has bytes
	p.call(p.session, "Page.captureScreenshot", map[string]any{"format": "png"}, &shot)
	if err := os.WriteFile(filepath.Join(*pictures, name+".png"), shot.Data, 0o644); err != nil {
		p.t.Fatal(err)
	}
}
