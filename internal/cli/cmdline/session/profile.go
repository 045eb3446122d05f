package session

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/profile"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// ProfileVariable chooses a profile for one shell.
const ProfileVariable = "BARNABAS_PROFILE"

// connectionVariables say what a profile says too.
var connectionVariables = []string{"BARNABAS_BOOTSTRAP", "BARNABAS_COMMAND_CONFIG", "BARNABAS_AS_NODE", "BARNABAS_REGISTRY"}

// ConnectionFlags is what the command line itself says about the cluster, without the environment.
type ConnectionFlags struct {
	Profile    string // --profile
	HasAddress bool   // --bootstrap-server was given
	HasLogin   bool   // --command-config or --as-node was given
}

// ChosenProfile returns the name of the profile for commands that name no cluster, or "", and what has chosen it.
func (e *Env) ChosenProfile() (name, chosenBy string, err error) {
	if name := e.Getenv(ProfileVariable); name != "" {
		return name, ProfileVariable, nil
	}
	name, err = profile.NewStore(e.Getenv).Current()
	return name, "`barnabas profile use`", err
}

// profileName returns the profile that this command uses, or "". Two rules hold: the login of a profile goes to another
// address only if the command line names both, and no variable wins silently over a profile, or loses silently to one that
// the command line does not name.
func (e *Env) profileName() (string, error) {
	switch f := e.Flags; {
	case f == nil:
		return "", nil
	case f.Profile != "" && f.HasLogin:
		return "", cmdline.Usagef("--profile cannot be combined with --command-config or --as-node")
	case f.Profile != "":
		return f.Profile, nil
	case f.HasAddress || e.Controllers != "":
		return "", nil
	}
	name, chosenBy, err := e.ChosenProfile()
	if err != nil {
		return "", &Failure{What: "cannot read which profile is current", Cause: err}
	}
	if i := slices.IndexFunc(connectionVariables, func(v string) bool { return e.Getenv(v) != "" }); i >= 0 && name != "" {
		return "", &Failure{What: "cannot determine which cluster is meant",
			Why:    fmt.Sprintf("%s is set, and %s has chosen the profile %s", connectionVariables[i], chosenBy, EscapeControls(name)),
			Advice: "Unset the variable, or name the cluster with --profile or --bootstrap-server."}
	}
	if e.Flags.HasLogin {
		return "", nil
	}
	return name, nil
}

// useProfile loads the command's profile and returns its properties, or nil if the command uses none. A profile overrides
// the environment variables.
func (e *Env) useProfile() ([]config.Property, error) {
	name, err := e.profileName()
	if err != nil || name == "" {
		return nil, err
	}
	if slices.ContainsFunc(e.Properties, func(p string) bool { return strings.HasPrefix(p, profile.AddressKey+"=") }) {
		return nil, cmdline.Usagef("-X %s cannot be combined with a profile: use --bootstrap-server", profile.AddressKey)
	}
	p, err := profile.NewStore(e.Getenv).Load(name)
	if err != nil {
		return nil, &Failure{Cause: err}
	}
	e.Profile, e.CommandConfig, e.AsNode = p, "", ""
	if !e.Flags.HasAddress {
		address := p.Address()
		e.Bootstrap = cmp.Or(e.Controllers, address)
	}
	if e.Flags.Profile == "" {
		fmt.Fprintf(e.Stderr, "barnabas: using the profile %s (%s)\n", p.Name, EscapeControls(e.Bootstrap))
	}
	return p.ClientProperties(), nil
}

// checkDefaultAddress rejects a command that names no cluster, if the user has profiles. localhost may then be a forwarded
// port of any site.
func (e *Env) checkDefaultAddress() error {
	if e.Flags == nil {
		return nil
	}
	names, err := profile.NewStore(e.Getenv).Names()
	if err != nil || len(names) == 0 {
		return WrapFailure(err, "cannot list the profiles")
	}
	return &Failure{What: "cannot determine which cluster is meant",
		Why:    "the command names no address, and uses none of the profiles " + strings.Join(names, ", "),
		Advice: "Name it with --profile or --bootstrap-server, or choose one with `barnabas profile use`."}
}

// RegistryURL returns flag if that is not empty, and otherwise the schema registry that the profile or the environment
// names, or "". The rules of profileName hold here too, because a registry gets the login. And a command that overrides the
// address of its profile may mean another site, so it does not use the profile's registry.
func (e *Env) RegistryURL(flag string) (string, error) {
	if _, err := e.ClientConfig(); err != nil {
		return "", err
	}
	if e.Profile == nil {
		return cmp.Or(flag, e.Getenv("BARNABAS_REGISTRY")), nil
	}
	own := e.Profile.Values[profile.RegistryKey]
	if flag != "" && flag != own && e.Flags.Profile == "" {
		return "", &Failure{What: "cannot determine which cluster is meant", Why: "the profile " + e.Profile.Name + " has another registry than the command line",
			Advice: "To send the login of the profile there, add " + suggest.Command("--profile %s", e.Profile.Name).Bare() +
				". Otherwise name the cluster with --bootstrap-server."}
	}
	if e.Bootstrap != e.Profile.Address() {
		return flag, nil
	}
	return cmp.Or(flag, own), nil
}

// CheckUnprotected rejects a command that would delete something without --execute, if its profile is protected.
func (e *Env) CheckUnprotected() error {
	if _, err := e.ClientConfig(); err != nil {
		return err
	}
	if e.Profile == nil || !e.Profile.IsProtected() {
		return nil
	}
	return &Failure{What: "nothing was changed", Why: fmt.Sprintf("the profile %s (%s) is protected", e.Profile.Name, EscapeControls(e.Bootstrap)),
		Advice: "Add --execute to apply."}
}
