package cli

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/profile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
)

func profileCommand() *command {
	return &command{name: "profile", summary: "save the address and login of each cluster as a named profile", sub: []*command{
		profileCreateCommand(), profileListCommand(), profileShowCommand(), profileCurrentCommand(),
		profileUseCommand(), profileClearCommand(), profileDeleteCommand(),
	}}
}

func (e *env) profiles() profile.Store { return profile.NewStore(e.Getenv) }

func profileCreateCommand() *command {
	var registry string
	var protected, replace bool
	return &command{
		name: "create", args: "NAME", minArgs: 1, maxArgs: 1, summary: "Save the address and the login of a cluster",
		detail: `
The profile gets what --bootstrap-server, --command-config and --client-property say, and nothing from variables. It
does not become the current profile.
  barnabas profile create prod -b kafka.example.com:9093 -C admin.properties --protected`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&registry, "registry", 'r', "URL", "schema registry URL (default: the cluster's own registry)")
			f.Bool(&protected, "protected", 0, "commands that delete something or change settings need --execute")
			f.Bool(&replace, "replace", 0, "replace a profile with this name")
		},
		run: func(e *env, args []string) error {
			p, err := e.profileFromFlags(args[0])
			if err != nil {
				return err
			}
			if registry != "" {
				p.Values[profile.RegistryKey] = registry
			}
			if protected {
				p.Values[profile.ProtectedKey] = "true"
			}
			path, err := e.profiles().Path(p.Name)
			if err != nil {
				return &session.Failure{Cause: err}
			}
			if _, err := os.Lstat(path); err == nil && !replace {
				return &session.Failure{What: "the profile " + p.Name + " exists already", Advice: "--replace replaces it."}
			}
			if err := e.profiles().Save(p); err != nil {
				return &session.Failure{What: "cannot save the profile", Cause: err}
			}
			return e.reportDone(map[string]string{"profile": p.Name, "file": path}, "saved the profile "+p.Name+" in "+path)
		},
	}
}

// profileFromFlags returns a profile with the connection that the command line names, if a client can use it.
func (e *env) profileFromFlags(name string) (p *profile.Profile, err error) {
	if e.Flags.Profile != "" || e.AsNode != e.Getenv("BARNABAS_AS_NODE") {
		return nil, cmdline.Usagef("a profile cannot be made from --profile or --as-node")
	}
	p = &profile.Profile{Name: name, Values: map[string]string{}}
	if e.Flags.HasLogin && e.CommandConfig != "" {
		if p.Values, err = session.ReadProperties(e.CommandConfig); err != nil {
			return nil, err
		}
	}
	properties, err := e.PropertyFlags()
	if err != nil {
		return nil, err
	}
	for _, property := range properties {
		p.Values[property.Name] = property.Value
	}
	if e.Flags.HasAddress {
		p.Values[profile.AddressKey] = e.Bootstrap
	}
	if p.Address() == "" {
		return nil, cmdline.Usagef("this command needs --bootstrap-server, or %s in the file of --command-config", profile.AddressKey)
	}
	if err = p.MakePathsAbsolute(); err == nil {
		_, err = clientconf.Parse(p.ClientProperties(), clientconf.Options{Getenv: e.Getenv})
	}
	if err != nil {
		return nil, &session.Failure{What: "cannot use the client's properties", Cause: err}
	}
	return p, nil
}

func profileListCommand() *command {
	return &command{
		name: "list", summary: "List the profiles; * marks the one that commands use",
		run: func(e *env, _ []string) error {
			type row struct {
				Name      string `json:"name"`
				Bootstrap string `json:"bootstrap"`
				Protected bool   `json:"protected"`
				Current   bool   `json:"current"`
			}
			names, namesErr := e.profiles().Names()
			chosen, _, err := e.ChosenProfile()
			rows, errs := []row{}, []error{namesErr, err}
			t := newTable("", "PROFILE", "ADDRESS", "")
			for _, name := range names {
				p, err := e.profiles().Load(name)
				if err != nil {
					errs = append(errs, &session.Failure{Cause: err})
					continue
				}
				r := row{Name: name, Bootstrap: p.Address(), Protected: p.IsProtected(), Current: name == chosen}
				rows = append(rows, r)
				t.addRow(textIf(r.Current, "*"), r.Name, r.Bootstrap, textIf(r.Protected, "protected"))
			}
			return errors.Join(append(errs, e.show(rows, t.writeTo))...)
		},
	}
}

// namedOrChosenProfile loads the profile that the arguments or --profile name, or else the one that commands use.
func (e *env) namedOrChosenProfile(args []string) (p *profile.Profile, err error) {
	name := e.Flags.Profile
	if len(args) > 0 {
		name = args[0]
	} else if name == "" {
		name, _, err = e.ChosenProfile()
	}
	if err == nil && name == "" {
		return nil, &session.Failure{What: "no profile is current", Advice: "`barnabas profile use` chooses one."}
	}
	if err == nil {
		p, err = e.profiles().Load(name)
	}
	if err != nil {
		return nil, &session.Failure{Cause: err}
	}
	return p, nil
}

func profileShowCommand() *command {
	return &command{
		name: "show", args: "[NAME]", maxArgs: 1, summary: "Show the properties of a profile, without its secrets", complete: []string{"profile"},
		run: func(e *env, args []string) error {
			p, err := e.namedOrChosenProfile(args)
			if err != nil {
				return err
			}
			values := p.Redacted()
			return e.show(values, func(w io.Writer) {
				for _, key := range slices.Sorted(maps.Keys(values)) {
					printLine(w, "%s=%s", key, values[key])
				}
			})
		},
	}
}

func profileCurrentCommand() *command {
	return &command{
		name: "current", summary: "Print the name of the profile that commands use, for example in a prompt",
		run: func(e *env, _ []string) error {
			p, err := e.namedOrChosenProfile(nil)
			if err != nil {
				return err
			}
			return e.reportDone(map[string]string{"profile": p.Name}, p.Name)
		},
	}
}

func profileUseCommand() *command {
	return &command{
		name: "use", args: "NAME", minArgs: 1, maxArgs: 1, summary: "Make a profile the current one, in all shells",
		detail:   "The variable " + session.ProfileVariable + " chooses another one for one shell, and --profile for one command.",
		complete: []string{"profile"},
		run: func(e *env, args []string) error {
			if strings.TrimSpace(args[0]) == "" {
				return cmdline.Usagef("the name is empty")
			}
			return e.setCurrentProfile(args[0], "the current profile is "+args[0])
		},
	}
}

func profileClearCommand() *command {
	return &command{
		name: "clear", summary: "Unset the current profile, so that each command has to name its cluster",
		run: func(e *env, _ []string) error { return e.setCurrentProfile("", "no profile is current") },
	}
}

// setCurrentProfile fails if the variable names another profile, because the next command would go there.
func (e *env) setCurrentProfile(name, done string) error {
	if other := e.Getenv(session.ProfileVariable); other != "" && other != name {
		return &session.Failure{What: "nothing was changed", Why: fmt.Sprintf("%s=%s chooses the profile of this shell", session.ProfileVariable, other),
			Advice: "Change or unset the variable."}
	}
	if err := e.profiles().SetCurrent(name); err != nil {
		return &session.Failure{Cause: err}
	}
	return e.reportDone(map[string]string{"profile": name}, done)
}

func profileDeleteCommand() *command {
	return &command{
		name: "delete", args: "NAME", minArgs: 1, maxArgs: 1, summary: "Delete a profile", complete: []string{"profile"},
		run: func(e *env, args []string) error {
			if err := e.profiles().Delete(args[0]); err != nil {
				return &session.Failure{Cause: err}
			}
			return e.reportDone(map[string]string{"deleted": args[0]}, "deleted the profile "+args[0])
		},
	}
}
