package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// flagSet declares the flags of a command and binds them to variables. pflag parses them (see [flagDef.addTo]), except for
// the Kafka tools.
type flagSet struct {
	flags  []flagDef
	global bool // flags added now are global ones
}

// flagDef is one flag.
type flagDef struct {
	name     string
	short    byte
	value    string // placeholder of its value; "" for a switch
	usage    string
	global   bool
	given    bool // the flag was given on the command line of a Kafka tool
	set      func(string) error
	complete string // the shell completions of the value; see command.complete
}

func (f *flagSet) add(name string, short byte, value, usage string, set func(string) error) {
	f.flags = append(f.flags, flagDef{name: name, short: short, value: value, usage: usage, global: f.global, set: set})
}

// setCompletion sets how the shell completes the value of the flag added last; see command.complete.
func (f *flagSet) setCompletion(what string) { f.flags[len(f.flags)-1].complete = what }

// notEmpty makes the most recently added flag reject an empty value, such as an unset shell variable. Use it for flags that
// restrict a command, where an empty value would make the command change or disclose more than intended.
func (f *flagSet) notEmpty() {
	d := &f.flags[len(f.flags)-1]
	set := d.set
	d.set = func(s string) error {
		if len(splitList(s)) == 0 {
			return errors.New("the value is empty")
		}
		return set(s)
	}
}

func (f *flagSet) string(p *string, name string, short byte, value, usage string) {
	f.add(name, short, value, usage, func(s string) error { *p = s; return nil })
}

func (f *flagSet) strings(p *[]string, name string, short byte, value, usage string) {
	f.add(name, short, value, usage, func(s string) error { *p = append(*p, s); return nil })
}

func (f *flagSet) bool(p *bool, name string, short byte, usage string) {
	f.add(name, short, "", usage, func(s string) (err error) {
		*p = true
		if s != "" {
			*p, err = strconv.ParseBool(s)
		}
		return err
	})
}

func (f *flagSet) int64(p *int64, name string, short byte, value, usage string) {
	f.add(name, short, value, usage, func(s string) (err error) {
		if *p, err = strconv.ParseInt(s, 10, 64); err != nil {
			err = fmt.Errorf("%q is not a whole number", s)
		}
		return err
	})
}

func (f *flagSet) int32(p *int32, name string, short byte, value, usage string) {
	f.add(name, short, value, usage, func(s string) error {
		n, err := strconv.ParseInt(s, 10, 32)
		if err != nil {
			return fmt.Errorf("%q is not a whole number", s)
		}
		*p = int32(n)
		return nil
	})
}

func (f *flagSet) duration(p *time.Duration, name string, short byte, value, usage string) {
	f.add(name, short, value, usage, func(s string) (err error) {
		if *p, err = time.ParseDuration(s); err != nil {
			err = fmt.Errorf("%q is not a duration such as 500ms, 10s or 1h30m", s)
		}
		return err
	})
}

// addTo declares the flag in a pflag set.
func (d *flagDef) addTo(flags *pflag.FlagSet) {
	short := ""
	if d.short != 0 {
		short = string(d.short)
	}
	usage := strings.ReplaceAll(d.usage, "`", "'") // pflag takes text in back quotes for the placeholder
	flag := flags.VarPF(&flagValue{def: d}, d.name, short, usage)
	if d.value == "" {
		flag.NoOptDefVal = "true"
	}
	if d.global {
		flag.Annotations = map[string][]string{CommonFlag: nil}
	}
}

// flagValue is a flagDef as a [pflag.Value].
type flagValue struct {
	def   *flagDef
	texts []string // the values on the command line
}

// Set implements pflag.Value.
func (v *flagValue) Set(text string) error {
	v.texts = append(v.texts, text)
	return v.def.set(text)
}

// String implements pflag.Value. It returns the last value on the command line, or "".
func (v *flagValue) String() string {
	if len(v.texts) == 0 {
		return ""
	}
	return v.texts[len(v.texts)-1]
}

// Type implements pflag.Value. Help shows it as the placeholder of the value.
func (v *flagValue) Type() string { return cmp.Or(v.def.value, "bool") }

// GetSlice implements cobra.SliceValue, so that completion offers a flag again after it was given.
func (v *flagValue) GetSlice() []string { return v.texts }
