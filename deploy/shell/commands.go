package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"mvdan.cc/sh/v3/interp"
)

// commands has what coreutils lacks.
func commands(next interp.ExecHandlerFunc) interp.ExecHandlerFunc {
	return func(ctx context.Context, args []string) error {
		c := interp.HandlerCtx(ctx)
		var err error
		switch args[0] {
		case "sleep":
			err = sleep(ctx, args[1:])
		case "hostname":
			err = hostname(c.Stdout, args[1:])
		case "nc":
			err = probePort(ctx, args[1:])
		case "cut":
			err = filter(c, args[1:], cut)
		case "sed":
			err = sed(c, args[1:])
		default:
			return next(ctx, args)
		}
		if err != nil {
			fmt.Fprintf(c.Stderr, "%s: %v\n", args[0], err)
			return interp.ExitStatus(1)
		}
		return nil
	}
}

func sleep(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return errors.New("usage: sleep SECONDS")
	}
	seconds, err := strconv.ParseFloat(strings.TrimSuffix(args[0], "s"), 64)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Duration(seconds * float64(time.Second))):
		return nil
	}
}

func hostname(w io.Writer, args []string) error {
	name, err := os.Hostname()
	if err != nil || len(args) == 0 || args[0] == "-f" {
		fmt.Fprintln(w, name)
		return err
	}
	if args[0] != "-i" && args[0] != "-I" {
		return errors.New("usage: hostname [-f | -i]")
	}
	addresses, err := net.LookupHost(name)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, strings.Join(addresses, " "))
	return err
}

// probePort is `nc -z HOST PORT`, which health checks use. It also takes -v and -w SECONDS, and ignores them.
func probePort(ctx context.Context, args []string) error {
	var address []string
	onlyProbe := false
	for i := 0; i < len(args); i++ {
		if !strings.HasPrefix(args[i], "-") {
			address = append(address, args[i])
			continue
		}
		onlyProbe = onlyProbe || strings.Contains(args[i], "z")
		if strings.HasSuffix(args[i], "w") {
			i++
		}
	}
	if !onlyProbe || len(address) != 2 {
		return errors.New("usage: nc -z HOST PORT")
	}
	dialer := net.Dialer{Timeout: 10 * time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(address[0], address[1]))
	if err != nil {
		return err
	}
	return conn.Close()
}

// filter runs a command that reads files, or the standard input if it is given none.
func filter(c interp.HandlerContext, args []string, command func(args []string) (edit func(line string) (string, bool), files []string, err error)) error {
	edit, files, err := command(args)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		content, err := io.ReadAll(c.Stdin)
		if err != nil {
			return err
		}
		_, err = io.WriteString(c.Stdout, editLines(string(content), edit))
		return err
	}
	for _, file := range files {
		content, err := os.ReadFile(absolute(c, file))
		if err != nil {
			return err
		}
		if _, err := io.WriteString(c.Stdout, editLines(string(content), edit)); err != nil {
			return err
		}
	}
	return nil
}

func absolute(c interp.HandlerContext, file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(c.Dir, file)
}

// editLines returns the lines that edit keeps, as it changes them.
func editLines(content string, edit func(line string) (string, bool)) string {
	var b strings.Builder
	for line := range strings.Lines(content) {
		text, ended := strings.CutSuffix(line, "\n")
		if text, keep := edit(text); keep {
			b.WriteString(text)
			if ended {
				b.WriteByte('\n')
			}
		}
	}
	return b.String()
}

// cut is `cut -d DELIMITER -f FIELD`.
func cut(args []string) (func(string) (string, bool), []string, error) {
	delimiter, field := "\t", 0
	var files []string
	for i := 0; i < len(args); i++ {
		value := func() string {
			if len(args[i]) > 2 {
				return args[i][2:]
			}
			i++
			if i < len(args) {
				return args[i]
			}
			return ""
		}
		switch {
		case strings.HasPrefix(args[i], "-d"):
			delimiter = value()
		case strings.HasPrefix(args[i], "-f"):
			field, _ = strconv.Atoi(value())
		default:
			files = append(files, args[i])
		}
	}
	if field < 1 || delimiter == "" {
		return nil, nil, errors.New("usage: cut -d DELIMITER -f FIELD [FILE]")
	}
	return func(line string) (string, bool) {
		fields := strings.Split(line, delimiter)
		if len(fields) == 1 {
			return line, true
		}
		return fields[min(field, len(fields))-1], true
	}, files, nil
}

// sed deletes and replaces: `sed [-i] '/PATTERN/d' FILE` and `sed [-i] 's/PATTERN/TEXT/g' FILE`.
func sed(c interp.HandlerContext, args []string) error {
	inPlace := len(args) > 0 && args[0] == "-i"
	if inPlace {
		args = args[1:]
	}
	if len(args) > 0 && args[0] == "-e" {
		args = args[1:]
	}
	if !inPlace {
		return filter(c, args, sedScript)
	}
	edit, files, err := sedScript(args)
	if err != nil {
		return err
	}
	for _, file := range files {
		path := absolute(c, file)
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := os.WriteFile(path, []byte(editLines(string(content), edit)), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func sedScript(args []string) (func(string) (string, bool), []string, error) {
	usage := errors.New("usage: sed [-i] '/PATTERN/d' or 's/PATTERN/TEXT/[g]' FILE")
	if len(args) == 0 || len(args[0]) < 4 {
		return nil, nil, usage
	}
	script := args[0]
	if script[0] == '/' && strings.HasSuffix(script, "/d") {
		re, err := regexp.Compile(script[1 : len(script)-2])
		if err != nil {
			return nil, nil, err
		}
		return func(line string) (string, bool) { return line, !re.MatchString(line) }, args[1:], nil
	}
	parts := strings.Split(script, script[1:2])
	if script[0] != 's' || len(parts) != 4 || (parts[3] != "" && parts[3] != "g") {
		return nil, nil, usage
	}
	re, err := regexp.Compile(parts[1])
	if err != nil {
		return nil, nil, err
	}
	return func(line string) (string, bool) {
		if parts[3] == "g" {
			return re.ReplaceAllLiteralString(line, parts[2]), true
		}
		if at := re.FindStringIndex(line); at != nil {
			line = line[:at[0]] + parts[2] + line[at[1]:]
		}
		return line, true
	}, args[1:], nil
}
