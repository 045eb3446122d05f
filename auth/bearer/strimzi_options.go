package bearer

import (
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

// The classes of Strimzi's OAuth that have an equivalent here.
const (
	StrimziValidatorClass = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler"
	StrimziLoginClass     = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
)

// StrimziPrefix begins the name of each option of Strimzi's OAuth.
const StrimziPrefix = "oauth."

// The options of Strimzi's OAuth 0.18, without [StrimziPrefix].
const (
	// validatorOptions decide which tokens a listener accepts, and for whom.
	validatorOptions = `jwks.endpoint.uri jwks.expiry.seconds valid.issuer.uri check.issuer check.audience check.access.token.type validation.skip.type.check
		custom.claim.check groups.claim groups.claim.delimiter username.claim username.prefix fallback.username.claim fallback.username.prefix
		force.jsonpath.username.extraction`
	// connectionOptions say how the issuer is asked for keys or tokens. Those from config.id on have no effect here.
	connectionOptions = `client.id client.secret token.endpoint.uri scope access.token.location client.assertion.location access.token.is.jwt tokens.not.jwt
		jwks.refresh.seconds jwks.refresh.min.pause.seconds jwks.ignore.key.use fail.fast server.bearer.token server.bearer.token.location
		ssl.truststore.location ssl.truststore.certificates ssl.truststore.password ssl.truststore.type ssl.endpoint.identification.algorithm
		connect.timeout.seconds read.timeout.seconds include.accept.header config.id enable.metrics http.retries http.retry.pause.millis
		max.token.expiry.seconds ssl.secure.random.implementation crypto.provider.bouncycastle crypto.provider.bouncycastle.position`
	// introspectionOptions are not supported. Without the first, Strimzi does not read the others either.
	introspectionOptions = `introspection.endpoint.uri introspection.token.param.name userinfo.endpoint.uri valid.token.type`
	// unsupportedLoginOptions matter only on a listener on which the nodes log in.
	unsupportedLoginOptions = `audience access.token refresh.token refresh.token.location password.grant.username password.grant.password
		client.assertion client.assertion.type client.credentials.grant.type`

	allStrimziOptions = validatorOptions + " " + connectionOptions + " " + introspectionOptions + " " + unsupportedLoginOptions
)

// StrimziOptionNames returns the names of all known options, without [StrimziPrefix].
func StrimziOptionNames() []string { return strings.Fields(allStrimziOptions) }

// StrimziOptions are the options of Strimzi's OAuth, without [StrimziPrefix]. Values may be secrets.
type StrimziOptions map[string]string

func (o StrimziOptions) has(name string) bool {
	_, ok := o[name]
	return ok
}

// CheckNames returns an error for an option that could restrict access and would have no effect. isValidator says whether
// the listener has [StrimziValidatorClass].
func (o StrimziOptions) CheckNames(isValidator bool) error {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		isIn := func(list string) bool { return slices.Contains(strings.Fields(list), name) }
		switch {
		case name == "introspection.endpoint.uri":
			return errors.New("oauth.introspection.endpoint.uri: introspection is not supported; use signed JWTs and oauth.jwks.endpoint.uri")
		case !isIn(allStrimziOptions) && !strings.HasPrefix(name, "sasl.extension."):
			return fmt.Errorf("the option oauth.%.100s is not supported, and could restrict access: remove it to start without it", name)
		case strings.HasPrefix(name, "check.") && strings.EqualFold(o[name], "false"): // it restricts nothing
		case !isValidator && (isIn(validatorOptions) || isIn(introspectionOptions)):
			return fmt.Errorf("the option oauth.%s would have no effect: it needs sasl.server.callback.handler.class=%s", name, StrimziValidatorClass)
		}
	}
	return nil
}

// Weaknesses returns what the options of a validator leave unprotected, each as the end of a sentence about the listener.
func (o StrimziOptions) Weaknesses() (list []string) {
	if strings.HasPrefix(strings.ToLower(o["jwks.endpoint.uri"]), "http:") {
		list = append(list, "fetches the token verification keys without TLS (oauth.jwks.endpoint.uri)")
	}
	if o.skipsHostName() {
		list = append(list, "does not check the host name of the issuer (oauth.ssl.endpoint.identification.algorithm)")
	}
	if !o.has("valid.issuer.uri") && !o.checkMentions("iss") {
		list = append(list, "accepts tokens of any issuer (oauth.valid.issuer.uri)")
	}
	if r := (optionReader{options: o}); !r.flag("check.audience", false) && !o.checkMentions("aud") {
		list = append(list, "accepts tokens of any audience (oauth.check.audience)")
	}
	return list
}

func (o StrimziOptions) checkMentions(claim string) bool {
	words := strings.FieldsFunc(o["custom.claim.check"], func(c rune) bool { return strings.ContainsRune(" ()=!&|", c) })
	return slices.Contains(words, "@."+claim) || slices.Contains(words, "@.['"+claim+"']")
}

func (o StrimziOptions) skipsHostName() bool {
	algorithm, isSet := o["ssl.endpoint.identification.algorithm"]
	return isSet && algorithm == ""
}

// trustStore returns the options for the trust store. They have the names of Apache Kafka's.
func (o StrimziOptions) trustStore() map[string]string {
	store := maps.Clone(o)
	maps.DeleteFunc(store, func(name, _ string) bool { return !strings.HasPrefix(name, "ssl.truststore.") })
	if o.has("ssl.truststore.certificates") && strings.EqualFold(o["ssl.truststore.type"], "PEM") {
		delete(store, "ssl.truststore.location")
	}
	return store
}

// Transport is like the function [Transport]. It adds no credentials to a request.
func (o StrimziOptions) Transport(hostRule tlsconf.HostRule) (http.RoundTripper, error) {
	roots, err := issuerAuthorities(o.trustStore())
	if err != nil {
		return nil, err
	}
	settings := &tls.Config{RootCAs: roots}
	if o.skipsHostName() {
		tlsconf.SkipHostName(settings)
	}
	return newTransport(settings, hostRule), nil
}

// authorization returns the header of a request for the keys, or "". It reads the file each time, because Kubernetes replaces
// the token of a service account.
func (o StrimziOptions) authorization() (string, error) {
	switch {
	case o.has("server.bearer.token.location"):
		token, err := auth.ReadFile(o["server.bearer.token.location"], tokenMaxBytes)
		if err != nil {
			return "", fmt.Errorf("oauth.server.bearer.token.location: %w", err)
		}
		return "Bearer " + strings.TrimSpace(string(token)), nil
	case o.has("server.bearer.token"):
		return "Bearer " + o["server.bearer.token"], nil
	case o.has("client.id") && o.has("client.secret"):
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(o["client.id"]+":"+o["client.secret"])), nil
	}
	return "", nil
}

// ForLogin translates the options of [StrimziLoginClass] into the settings and the module of [NewLogin].
func (o StrimziOptions) ForLogin() (settings, module map[string]string, err error) {
	for name := range strings.FieldsSeq(unsupportedLoginOptions) {
		if o.has(name) {
			return nil, nil, fmt.Errorf("oauth.%s is not supported for the login of a node", name)
		}
	}
	settings = map[string]string{
		endpointKey:              o["token.endpoint.uri"],
		AssertionPrefix + "file": o["client.assertion.location"],
		"sasl.oauthbearer.scope": o["scope"],

		"sasl.oauthbearer.client.credentials.client.id":     o["client.id"],
		"sasl.oauthbearer.client.credentials.client.secret": o["client.secret"],
		"sasl.oauthbearer.header.urlencode":                 "true",
	}
	if path := o["access.token.location"]; path != "" {
		settings[endpointKey] = (&url.URL{Scheme: "file", Path: path}).String()
	}
	if settings[endpointKey] == "" {
		return nil, nil, errors.New("the login of a node needs oauth.token.endpoint.uri or oauth.access.token.location")
	}
	return settings, o.trustStore(), nil
}

// optionReader converts options, and keeps the first error.
type optionReader struct {
	options StrimziOptions
	err     error
}

func (r *optionReader) check(name string, err error) {
	if err != nil {
		r.err = cmp.Or(r.err, fmt.Errorf("oauth.%s: %w", name, err))
	}
}

func (r *optionReader) require(holds bool, name, otherwise string) {
	if !holds {
		r.check(name, errors.New(otherwise))
	}
}

func (r *optionReader) flag(name string, otherwise bool) bool {
	switch strings.ToLower(r.options[name]) {
	case "true", "yes", "y", "1":
		return true
	case "false", "no", "n", "0":
		return false
	}
	r.require(!r.options.has(name), name, "must be true or false")
	return otherwise
}

func (r *optionReader) seconds(name string, otherwise time.Duration) time.Duration {
	if !r.options.has(name) {
		return otherwise
	}
	n, err := strconv.ParseInt(r.options[name], 10, 32)
	r.require(err == nil, name, "must be a number")
	return time.Duration(n) * time.Second
}
