package bearer

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

const (
	endpointKey  = "sasl.oauthbearer.token.endpoint.url"
	retrieverKey = "sasl.oauthbearer.jwt.retriever.class"
	// jwtBearerRetriever is the class that asks for the grant by an assertion, in place of the client credentials grant.
	jwtBearerRetriever = "JwtBearerJwtRetriever"
)

// Login is the client's side of OAUTHBEARER, a [sasl.Mechanism]. Any number of goroutines may use it. As in Java, the token
// has one of three sources: an issuer's token endpoint; a file, which is read for each login; or the options of the login
// module, for brokers that accept unsigned tokens.
type Login struct {
	module map[string]string
	local  func() (string, error) // returns the token of a file, or an unsigned one; nil if there is a cache
	cache  *tokenCache
}

// NewLogin reads Kafka's settings for a login, and the options of the OAuthBearerLoginModule. The function setting returns
// "" for a key without a value. NewLogin does not use the network.
func NewLogin(setting func(key string) string, module map[string]string, hostRule tlsconf.HostRule) (*Login, error) {
	l := &Login{module: module}
	address := setting(endpointKey)
	isUnsecured := address == "" || strings.HasSuffix(setting("sasl.login.callback.handler.class"), ".OAuthBearerUnsecuredLoginCallbackHandler")
	if key := firstAssertionKey(setting); key != "" && (isUnsecured || strings.HasPrefix(strings.ToLower(address), "file:")) {
		return nil, fmt.Errorf("%s: an assertion is sent to an https or http URL in %s, and this login asks none", key, endpointKey)
	}
	if isUnsecured {
		l.local = l.unsecuredToken
		_, err := l.local()
		return l, err
	}
	u, err := url.Parse(address)
	isWeb := err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Host != ""
	isFile := err == nil && u.Scheme == "file"
	if !isWeb && !isFile {
		return nil, errors.New(endpointKey + " must be an https, http or file URL")
	}
	switch class := retrieverClass(setting); {
	case class == "", class == "DefaultJwtRetriever", class == "FileJwtRetriever" && isFile:
	case class == "ClientCredentialsJwtRetriever" && isWeb, class == jwtBearerRetriever && isWeb:
	default:
		return nil, fmt.Errorf("%s: %s is not supported with the URL scheme %s", retrieverKey, class, u.Scheme)
	}
	if isFile {
		path := cmp.Or(u.Opaque, u.Path)
		if u.Host != "localhost" {
			path = u.Host + path
		}
		l.local = func() (string, error) {
			data, err := auth.ReadFile(path, tokenMaxBytes)
			return strings.TrimSpace(string(data)), err
		}
		return l, nil
	}
	l.cache, err = newTokenCache(setting, module, hostRule)
	return l, err
}

// retrieverClass returns the value of retrieverKey without the package of Apache Kafka's classes.
func retrieverClass(setting func(key string) string) string {
	return strings.TrimPrefix(setting(retrieverKey), "org.apache.kafka.common.security.oauthbearer.")
}

// KeepToken makes l share the token of an earlier Login with the same settings. It is called before l is used.
func (l *Login) KeepToken(old *Login) {
	if l.cache != nil && old.cache != nil && l.cache.endpointSettings == old.cache.endpointSettings && maps.Equal(l.module, old.module) {
		l.cache = old.cache
	}
}

// Name returns OAUTHBEARER.
func (*Login) Name() string { return auth.MechanismOAuthBearer }

// Authenticate gets a token, and returns the first message of the exchange.
func (l *Login) Authenticate(ctx context.Context, host string) (_ sasl.Session, message []byte, err error) {
	a := oauth.Auth{Extensions: map[string]string{}}
	if l.cache != nil {
		a.Token, err = l.cache.get(ctx)
	} else {
		a.Token, err = l.local()
	}
	if err != nil {
		return nil, nil, err
	}
	for option, value := range l.module {
		if name, ok := strings.CutPrefix(option, "extension_"); ok {
			a.Extensions[name] = value
		}
	}
	_, message, err = a.AsMechanism().Authenticate(ctx, host)
	return l, message, err
}

// Challenge implements [sasl.Session]. The broker's response is empty if it accepts the token.
func (l *Login) Challenge(response []byte) (done bool, _ []byte, err error) {
	if len(response) == 0 {
		return true, nil, nil
	}
	if l.cache != nil {
		l.cache.refreshSoon()
	}
	return false, nil, fmt.Errorf("the access token was rejected: %.200q", response)
}

// unsecuredToken returns an unsigned token with the claims from the options of the login module.
func (l *Login) unsecuredToken() (string, error) {
	const prefix = "unsecuredLogin"
	now := time.Now().Unix()
	claims := map[string]any{"iat": now, "exp": now + 3600}
	for option, value := range l.module {
		var err error
		switch kind, name, _ := strings.Cut(option, "_"); kind {
		case prefix + "StringClaim":
			claims[name] = value
		case prefix + "NumberClaim":
			claims[name], err = strconv.ParseFloat(value, 64)
		case prefix + "ListClaim": // the first character is the separator
			claims[name] = []string{}
			if len(value) > 1 {
				claims[name] = strings.Split(value[1:], value[:1])
			}
		case prefix + "LifetimeSeconds":
			var seconds int64
			seconds, err = strconv.ParseInt(value, 10, 32)
			claims["exp"] = now + seconds
		}
		if err != nil {
			return "", fmt.Errorf("option %s of the login module is not a number", option)
		}
	}
	if name := cmp.Or(l.module[prefix+"PrincipalClaimName"], "sub"); claims[name] == nil {
		return "", fmt.Errorf("there is no token: %s is not set, and the login module has no %sStringClaim_%s either", endpointKey, prefix, name)
	}
	body, err := json.Marshal(claims)
	part := base64.RawURLEncoding.EncodeToString
	return part([]byte(`{"alg":"none"}`)) + "." + part(body) + ".", err
}
