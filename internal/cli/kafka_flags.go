package cli

import (
	"errors"
	"fmt"
	"strings"
)

// errHelp means that a Kafka tool was asked for its help or its version.
var errHelp = errors.New("help")

func (f *flagSet) names() (names []string) {
	for _, d := range f.flags {
		names = append(names, d.name)
	}
	return names
}

func (f *flagSet) long(name string) *flagDef {
	for i := range f.flags {
		if f.flags[i].name == name {
			return &f.flags[i]
		}
	}
	return nil
}

func (f *flagSet) short(c byte) *flagDef {
	for i := range f.flags {
		if f.flags[i].short == c && c != 0 {
			return &f.flags[i]
		}
	}
	return nil
}

// parse reads the command line of a Kafka tool. It sets the flags and returns the positional arguments. The tools do not
// run on cobra, because scripts depend on their messages and exit codes being those of Apache Kafka.
func (f *flagSet) parse(args []string) (positional []string, err error) {
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			return append(positional, args[i+1:]...), nil
		}
		if len(arg) < 2 || arg[0] != '-' {
			positional = append(positional, arg)
			continue
		}
		if arg == "--help" || arg == "-h" {
			return nil, errHelp
		}
		var d *flagDef
		var value string
		var has bool
		if name, ok := strings.CutPrefix(arg, "--"); ok {
			name, value, has = strings.Cut(name, "=")
			d = f.long(name)
		} else {
			d = f.short(arg[1])
			value = arg[2:]
			has = value != ""
			if d != nil && d.value == "" && has && value[0] != '=' {
				// Several switches in one word: -ei is -e -i.
				if err := d.set(""); err != nil {
					return nil, err
				}
				args[i] = "-" + value
				i--
				continue
			}
			value = strings.TrimPrefix(value, "=")
		}
		if d == nil {
			return nil, unknownFlag(arg, f.names())
		}
		d.given = true
		if d.value != "" && !has {
			if i++; i == len(args) {
				return nil, fmt.Errorf("%s needs a value: %s", arg, d.value)
			}
			value = args[i]
		}
		if err := d.set(value); err != nil {
			return nil, fmt.Errorf("--%s: %w", d.name, err)
		}
	}
	return positional, nil
}
