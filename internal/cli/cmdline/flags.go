package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/spf13/pflag"
)

// FlagSet declares the flags of a command and binds them to variables. pflag parses them (see [Flag.AddTo]), except for
// the Kafka tools.
type FlagSet struct {
	Flags  []Flag
	Global bool // flags added now are global ones
}

// Flag is one flag.
type Flag struct {
	Name        string
	Short       byte
	Placeholder string // placeholder of its value; "" for a switch
	Usage       string
	Global      bool
	Given       bool // the flag was given on the command line of a Kafka tool
	Repeats     bool // each value counts if the flag is given several times
	Set         func(string) error
	Complete    string // shell completions: "topic" or "group" for names from the cluster, or words separated by "|"
}

// Add declares a flag. short is its letter, or 0. value is the placeholder of its value, or "" for a switch. set is called
// each time the flag is given.
func (f *FlagSet) Add(name string, short byte, value, usage string, set func(string) error) {
	f.Flags = append(f.Flags, Flag{Name: name, Short: short, Placeholder: value, Usage: usage, Global: f.Global, Set: set})
}

// Alias declares another spelling of the flag added last. source is the program whose users know that spelling.
func (f *FlagSet) Alias(name string, short byte, source string) {
	d := f.Flags[len(f.Flags)-1]
	d.Name, d.Short, d.Usage = name, short, "the same as --"+d.Name+", as in "+source
	f.Flags = append(f.Flags, d)
}

// SetCompletion sets how the shell completes the value of the flag added last; see [Flag].
func (f *FlagSet) SetCompletion(what string) { f.Flags[len(f.Flags)-1].Complete = what }

// AllowRepeats marks the flag added last as one that may be given several times.
func (f *FlagSet) AllowRepeats() { f.Flags[len(f.Flags)-1].Repeats = true }

// NotEmpty makes the most recently added flag reject an empty value, such as an unset shell variable. Use it for flags that
// restrict a command, where an empty value would make the command change or disclose more than intended.
func (f *FlagSet) NotEmpty() {
	d := &f.Flags[len(f.Flags)-1]
	set := d.Set
	d.Set = func(s string) error {
		if len(SplitList(s)) == 0 {
			return errors.New("the value is empty")
		}
		return set(s)
	}
}

// NotURL makes the most recently added flag, which takes a path to write to, reject a URL; see [CheckNotURL].
func (f *FlagSet) NotURL() {
	d := &f.Flags[len(f.Flags)-1]
	set := d.Set
	d.Set = func(s string) error {
		if err := CheckNotURL(s); err != nil {
			return err
		}
		return set(s)
	}
}

// String declares a flag with a text; the last one given wins. See [FlagSet.Add].
func (f *FlagSet) String(p *string, name string, short byte, value, usage string) {
	f.Add(name, short, value, usage, func(s string) error { *p = s; return nil })
}

// Strings declares a flag that may be repeated.
func (f *FlagSet) Strings(p *[]string, name string, short byte, value, usage string) {
	f.Add(name, short, value, usage, func(s string) error { *p = append(*p, s); return nil })
	f.AllowRepeats()
}

// Bool declares a switch.
func (f *FlagSet) Bool(p *bool, name string, short byte, usage string) {
	f.Add(name, short, "", usage, func(s string) (err error) {
		*p = true
		if s != "" {
			*p, err = strconv.ParseBool(s)
		}
		return err
	})
}

// Int64 declares a flag with a whole number.
func (f *FlagSet) Int64(p *int64, name string, short byte, value, usage string) {
	f.Add(name, short, value, usage, setWholeNumber(p))
}

// Int32 declares a flag with a whole number of 32 bits.
func (f *FlagSet) Int32(p *int32, name string, short byte, value, usage string) {
	f.Add(name, short, value, usage, setWholeNumber(p))
}

func setWholeNumber[T int32 | int64](p *T) func(string) error {
	return func(s string) error {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil || int64(T(n)) != n {
			return fmt.Errorf("%q is not a whole number", s)
		}
		*p = T(n)
		return nil
	}
}

// Duration declares a flag with a duration such as 1h30m.
func (f *FlagSet) Duration(p *time.Duration, name string, short byte, value, usage string) {
	f.Add(name, short, value, usage, func(s string) (err error) {
		if *p, err = time.ParseDuration(s); err != nil {
			err = fmt.Errorf("%q is not a duration such as 500ms, 10s or 1h30m", s)
		}
		return err
	})
}

// NoteGiven makes the most recently added flag also set isGiven.
func (f *FlagSet) NoteGiven(isGiven *bool) {
	set := f.Flags[len(f.Flags)-1].Set
	f.Flags[len(f.Flags)-1].Set = func(s string) error {
		*isGiven = true
		return set(s)
	}
}

// AddTo declares the flag in a pflag set.
func (d *Flag) AddTo(flags *pflag.FlagSet) {
	short := ""
	if d.Short != 0 {
		short = string(d.Short)
	}
	usage := strings.ReplaceAll(d.Usage, "`", "'") // pflag takes text in back quotes for the placeholder
	flag := flags.VarPF(&flagValue{def: d}, d.Name, short, usage)
	if d.Placeholder == "" {
		flag.NoOptDefVal = "true"
	}
	if d.Global {
		flag.Annotations = map[string][]string{CommonFlag: nil}
	}
}

// OptionalInt64 returns the setter for an optional integer flag. *p stays nil unless the flag is given.
func OptionalInt64(p **int64) func(string) error {
	return func(s string) error {
		*p = new(int64)
		return setWholeNumber(*p)(s)
	}
}

// flagValue is a Flag as a [pflag.Value].
type flagValue struct {
	def   *Flag
	texts []string // the values on the command line
}

// Set implements pflag.Value.
func (v *flagValue) Set(text string) error {
	v.texts = append(v.texts, text)
	return v.def.Set(text)
}

// String implements pflag.Value. It returns the last value on the command line, or "".
func (v *flagValue) String() string {
	if len(v.texts) == 0 {
		return ""
	}
	return v.texts[len(v.texts)-1]
}

// Type implements pflag.Value. Help shows it as the placeholder of the value.
func (v *flagValue) Type() string { return cmp.Or(v.def.Placeholder, "bool") }

// GetSlice implements cobra.SliceValue, so that completion offers a flag again after it was given.
func (v *flagValue) GetSlice() []string { return v.texts }

// UnknownFlag returns the usage error for arg, which is none of the flags in names.
func UnknownFlag(arg string, names []string) error {
	name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
	if advice := oldFlagAdvice(name, names); advice != "" {
		return Usagef("there is no flag %s; %s", arg, advice)
	}
	if similar := MostSimilar(name, names); similar != "" {
		return Usagef("there is no flag %s; did you mean --%s?", arg, similar)
	}
	return Usagef("there is no flag %s", arg)
}

// MostSimilar returns the name that typed is a prefix or a misspelling of, or "" if no name is similar.
func MostSimilar(typed string, names []string) string {
	if len(typed) < 2 {
		return ""
	}
	best := ""
	bestDistance := len(typed)/2 + 1
	for _, name := range names {
		distance := config.EditDistance(typed, name, bestDistance)
		if strings.HasPrefix(name, typed) {
			distance = 0
		}
		if distance < bestDistance {
			best, bestDistance = name, distance
		}
	}
	return best
}

// CountTrue returns how many of its arguments are true.
func CountTrue(list ...bool) (n int) {
	for _, b := range list {
		if b {
			n++
		}
	}
	return n
}

// CommonFlag is the key of an annotation on a pflag flag: all administration commands have the flag.
const CommonFlag = "barnabas.common-flag"
