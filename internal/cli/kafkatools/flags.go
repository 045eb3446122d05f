package kafkatools

import (
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
)

// errHelp means that a Kafka tool was asked for its help or its version.
var errHelp = errors.New("help")

func (f *toolFlags) names() (names []string) {
	for _, d := range f.Flags {
		names = append(names, d.Name)
	}
	return names
}

func (f *toolFlags) findByLongName(name string) *cmdline.Flag {
	for i := range f.Flags {
		if f.Flags[i].Name == name {
			return &f.Flags[i]
		}
	}
	return nil
}

func (f *toolFlags) findByShortName(c byte) *cmdline.Flag {
	for i := range f.Flags {
		if f.Flags[i].Short == c && c != 0 {
			return &f.Flags[i]
		}
	}
	return nil
}

// parse reads the command line of a Kafka tool. It sets the flags and returns the positional arguments. The tools do not
// run on cobra, because scripts depend on their messages and exit codes being those of Apache Kafka.
func (f *toolFlags) parse(args []string) (positional []string, err error) {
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
		var d *cmdline.Flag
		var value string
		var has bool
		if name, ok := strings.CutPrefix(arg, "--"); ok {
			name, value, has = strings.Cut(name, "=")
			d = f.findByLongName(name)
		} else {
			d = f.findByShortName(arg[1])
			value = arg[2:]
			has = value != ""
			if d != nil && d.Placeholder == "" && has && value[0] != '=' {
				// Several switches in one word: -ei is -e -i.
				if err := d.Set(""); err != nil {
					return nil, err
				}
				args[i] = "-" + value
				i--
				continue
			}
			value = strings.TrimPrefix(value, "=")
		}
		if d == nil {
			return nil, cmdline.UnknownFlag(arg, f.names())
		}
		d.Given = true
		if d.Placeholder != "" && !has {
			i++
			if i == len(args) {
				return nil, fmt.Errorf("%s needs a value: %s", arg, d.Placeholder)
			}
			value = args[i]
		}
		if err := d.Set(value); err != nil {
			return nil, fmt.Errorf("--%s: %w", d.Name, err)
		}
	}
	return positional, nil
}
