package imageenv

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	bitnamiJAASFile = "kafka_jaas.conf"
	// bitnamiPassword is the published default of all passwords in Bitnami's image. Barnabas never applies it.
	bitnamiPassword = "bitnami"

	plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule"
	scramModule = "org.apache.kafka.common.security.scram.ScramLoginModule"

	mechanismsKey = "sasl.enabled.mechanisms"
	scramUsersKey = "barnabas.scram.users"
)

// user is a name with its password.
// Invariant: neither has a character that ends a quoted string of JAAS or of barnabas.scram.users.
type user struct{ name, password string }

// scramUser is a credential to create.
type scramUser struct {
	mechanism string
	user
}

// mapUsers makes the JAAS configuration of each SASL listener and the SCRAM credentials from Bitnami's variables for users.
func (t *translation) mapUsers() {
	if !t.takesUsersFromVariables() {
		return
	}
	t.setDefault(mechanismsKey, t.defaultMechanisms())
	clients := t.clientUsers()
	var credentials, nodeCredentials []scramUser
	for _, l := range t.in.Listeners {
		if !l.SASL {
			continue
		}
		users, nodeMechanism := clients, ""
		switch {
		case l.Controller:
			users, nodeMechanism = nil, t.setting("sasl.mechanism.controller.protocol")
			t.setDefault(listenerKey(l.Name, mechanismsKey), nodeMechanism)
		case l.InterBroker:
			nodeMechanism = t.setting("sasl.mechanism.inter.broker.protocol")
		case clients == nil && t.out.JAASFile == "" && !t.hasJAASKey() && t.setting(scramUsersKey)+t.setting(scramUsersKey+".file") == "":
			t.rejectDefaultPassword("KAFKA_CLIENT_PASSWORDS")
		}
		for _, mechanism := range splitList(cmp.Or(t.setting(listenerKey(l.Name, mechanismsKey)), t.setting(mechanismsKey))) {
			if mechanism != "PLAIN" && !isSCRAM(mechanism) {
				continue
			}
			node := t.setJAAS(l, mechanism, mechanism == nodeMechanism, users)
			if !isSCRAM(mechanism) {
				continue
			}
			for _, u := range users {
				credentials = append(credentials, scramUser{mechanism, u})
			}
			if node != (user{}) && mechanism == nodeMechanism {
				nodeCredentials = append(nodeCredentials, scramUser{mechanism, node})
			}
		}
	}
	t.addScramUsers(append(nodeCredentials, credentials...))
}

// takesUsersFromVariables reports whether Bitnami's variables for users apply. The other images ignore them, so they must
// not add users to a JAAS configuration that was written for one of those.
func (t *translation) takesUsersFromVariables() bool {
	if t.ServerProperties != "" || !slices.ContainsFunc(t.in.Listeners, func(l Listener) bool { return l.SASL }) {
		return false
	}
	if t.in.IsBitnami {
		return true
	}
	if t.findBitnami(bitnamiJAASFile) != "" { // only that image reads it
		return true
	}
	hasPasswords := t.values["KAFKA_CLIENT_PASSWORDS"]+t.values["KAFKA_BROKER_PASSWORD"] != ""
	return hasPasswords && t.out.JAASFile == "" && !t.hasJAASKey()
}

// defaultMechanisms returns Bitnami's default mechanisms. If a JAAS file has the users, these are only the ones for which
// the file has a login module.
func (t *translation) defaultMechanisms() string {
	modules := plainModule + scramModule
	if t.hasUsersInJAASFile() {
		modules = t.read(t.out.JAASFile, t.out.JAASFile)
	}
	var mechanisms []string
	if strings.Contains(modules, plainModule) {
		mechanisms = append(mechanisms, "PLAIN")
	}
	if strings.Contains(modules, scramModule) {
		mechanisms = append(mechanisms, "SCRAM-SHA-256", "SCRAM-SHA-512")
	}
	return strings.Join(mechanisms, ",")
}

// hasUsersInJAASFile reports whether the JAAS file configures the listeners. A file may also have only the login to ZooKeeper.
func (t *translation) hasUsersInJAASFile() bool {
	return t.out.JAASFile != "" && (t.findBitnami(bitnamiJAASFile) != "" || t.values["KAFKA_CLIENT_PASSWORDS"] == "")
}

// clientUsers returns the users of KAFKA_CLIENT_USERS. It returns none if the variables are wrong.
func (t *translation) clientUsers() (users []user) {
	names := splitList(t.first("KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"))
	passwords := splitList(t.first("KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"))
	if len(names) == 0 && len(passwords) > 0 {
		names = []string{"user"}
	}
	if len(names) > 0 && len(passwords) == 0 {
		t.rejectDefaultPassword("KAFKA_CLIENT_PASSWORDS")
		return nil
	}
	if len(names) != len(passwords) {
		t.reject("KAFKA_CLIENT_PASSWORDS", "has %d passwords for %d users. Commas, semicolons and spaces separate them", len(passwords), len(names))
		return nil
	}
	for i, name := range names {
		if u := t.newUser("KAFKA_CLIENT_PASSWORDS", name, passwords[i]); u != (user{}) {
			users = append(users, u)
		}
	}
	return users
}

// newUser returns the zero user if it rejects the name or the password.
func (t *translation) newUser(variable, name, password string) user {
	if strings.ContainsFunc(name+password, func(r rune) bool { return r < ' ' || r == '"' || r == '\\' }) {
		t.reject(variable, "a password or its user's name has a double quote, a backslash or a control character")
		return user{}
	}
	if password == bitnamiPassword {
		t.warn(variable, "Insecure: a password is the published default of Bitnami's image")
	}
	return user{name, password}
}

func (t *translation) rejectDefaultPassword(variable string) {
	t.reject(variable, "must be set for a listener with SASL. Bitnami's image would use a published default password, and Barnabas has none")
}

// setJAAS sets the JAAS configuration of a mechanism on a listener, unless a key or the JAAS file has one. isOfNodes is true if
// nodes log in to each other by this mechanism. It returns their user, or the zero user if there is none.
func (t *translation) setJAAS(l Listener, mechanism string, isOfNodes bool, users []user) (node user) {
	key := listenerKey(l.Name, strings.ToLower(mechanism)+".sasl.jaas.config")
	isConfigured := t.setting(key) != "" || t.hasUsersInJAASFile()
	if isOfNodes {
		prefix, name := "KAFKA_INTER_BROKER_", "user"
		if l.Controller {
			prefix, name = "KAFKA_CONTROLLER_", "controller_user"
		}
		switch password := t.values[prefix+"PASSWORD"]; {
		case password == "" && !isConfigured:
			t.rejectDefaultPassword(prefix + "PASSWORD")
		case password != "" && (!isConfigured || isSCRAM(mechanism)):
			givenName := t.use(prefix + "USER")
			node = t.newUser(prefix+"PASSWORD", cmp.Or(givenName, name), t.use(prefix+"PASSWORD"))
		}
	}
	if isConfigured {
		return node
	}
	entry := plainModule + " required"
	if isSCRAM(mechanism) {
		entry = scramModule + " required"
	}
	if node != (user{}) {
		entry += fmt.Sprintf(` username="%s" password="%s"`, node.name, node.password)
		users = append(slices.Clone(users), node) // last, so that its password counts if a client has the same name
	}
	if !isSCRAM(mechanism) {
		for _, u := range users {
			entry += fmt.Sprintf(` "user_%s"="%s"`, u.name, u.password)
		}
	}
	t.out.Settings[key] = entry + ";"
	return node
}

// addScramUsers adds credentials to barnabas.scram.users. Of several for one user and mechanism, the first counts.
func (t *translation) addScramUsers(credentials []scramUser) {
	seen := map[[2]string]bool{}
	for _, c := range credentials {
		if id := [2]string{c.mechanism, c.name}; !seen[id] {
			seen[id] = true
			entry := fmt.Sprintf(`%s=[name="%s",password="%s"]`, c.mechanism, c.name, c.password)
			t.out.Settings[scramUsersKey] = t.setting(scramUsersKey) + "\n" + entry
		}
	}
}

func isSCRAM(mechanism string) bool {
	return mechanism == "SCRAM-SHA-256" || mechanism == "SCRAM-SHA-512"
}

func (t *translation) hasJAASKey() bool {
	for key := range t.in.Settings {
		if strings.HasSuffix(key, ".sasl.jaas.config") {
			return true
		}
	}
	return false
}
