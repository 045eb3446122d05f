package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"

	"golang.org/x/term"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// passwordSource is where a password comes from. There is deliberately no flag for the password itself, because every user
// of the machine can read the arguments of a process.
type passwordSource struct {
	file, variable  string
	stdin, generate bool
	isExisting      bool // it opens something, and is not set
}

func (p *passwordSource) addFlags(f *cmdline.FlagSet) {
	f.String(&p.file, "password-file", 0, "FILE", "read the password from this file, without the line end")
	f.String(&p.variable, "password-env", 0, "NAME", "read the password from this environment variable")
	f.Bool(&p.stdin, "password-stdin", 0, "read the password from standard input, without the line end")
	f.Bool(&p.generate, "generate", 0, "generate a password and print it")
}

const passwordDetail = `
The password is prompted for on the terminal, or read from --password-file, --password-env or --password-stdin.`

const passwordMaxBytes = 4096

// read returns the password, and reports whether it was generated and therefore has to be shown.
func (p *passwordSource) read(e *env, user string) (password string, made bool, err error) {
	if n := cmdline.CountTrue(p.file != "", p.variable != "", p.stdin, p.generate); n > 1 {
		return "", false, cmdline.Usagef("use only one of --password-file, --password-env, --password-stdin and --generate")
	}
	switch {
	case p.generate:
		return rand.Text(), true, nil
	case p.file != "":
		data, err := textfile.Read(p.file, textfile.MaxBytes, textfile.AsIs)
		if err != nil {
			return "", false, &session.Failure{What: "cannot read the password", Cause: err}
		}
		password = string(data)
		if err := ops.CheckPasswordOfFile(ops.PasswordIn(password)); err != nil && !p.isExisting {
			return "", false, &session.Failure{What: "cannot use " + p.file, Cause: err}
		}
	case p.variable != "":
		password = e.Getenv(p.variable)
	case p.stdin:
		data, err := textfile.ReadArgument("-", e.Stdin, textfile.MaxBytes)
		if err != nil {
			return "", false, &session.Failure{What: "cannot read the password", Cause: err}
		}
		password = string(data)
	default:
		if password, err = e.askPassword(user); err != nil {
			return "", false, err
		}
	}
	password = ops.PasswordIn(password)
	if password == "" || len(password) > passwordMaxBytes {
		return "", false, &session.Failure{What: "the password is empty, or longer than 4096 bytes"}
	}
	return password, false, nil
}

// askPassword asks for the password twice on the terminal, which does not show what is typed.
func (e *env) askPassword(user string) (string, error) {
	in, ok := e.Stdin.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return "", errNoTerminal
	}
	first, err := e.readHidden(int(in.Fd()), "Password of "+user+": ")
	if err != nil {
		return "", err
	}
	second, err := e.readHidden(int(in.Fd()), "Again: ")
	if err != nil {
		return "", err
	}
	if first != second {
		return "", &session.Failure{What: "the passwords differ"}
	}
	return first, nil
}

// readHidden prints a prompt and reads one line from a terminal, without echo. A signal ends the wait; the read then stays
// blocked until the process exits, so readHidden turns the echo on again itself.
func (e *env) readHidden(terminal int, prompt string) (string, error) {
	before, err := term.GetState(terminal)
	if err != nil {
		return "", session.WrapFailure(err, "cannot read the password")
	}
	fmt.Fprint(e.Stderr, prompt)
	defer fmt.Fprintln(e.Stderr)
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(terminal)
		done <- err
	}()
	select {
	case err := <-done:
		return string(line), session.WrapFailure(err, "cannot read the password")
	case <-e.Ctx.Done():
		_ = term.Restore(terminal, before)
		return "", e.Ctx.Err()
	}
}

var errNoTerminal = errors.New("there is no terminal to ask for the password: --password-file, --password-env or --password-stdin names another source")
