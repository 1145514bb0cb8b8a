package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// These tests send every request to both ports of a real node, as every kind of caller, in every configuration. The expected
// results are in access_rules_test.go.

// origin is where a caller's connections come from.
type origin int

const (
	ownUser origin = iota
	otherUser
	otherMachine
)

// caller is one kind of credential.
type caller struct {
	name   string
	from   origin
	token  string // one of accessTokens, or any other text
	cert   string // a key of accessCluster.certificates
	claims rank   // launcher or member if its hello says that it is one

	messages, http rank // what each port must grant it
}

// accessTokens is the token file. Each token is named after its role or scope.
var accessTokens = []string{"admin", "role:read-write", "role:read-only", editsTodo, readsTodo, editsOther}

func TestEveryCallerAgainstEveryRequest(t *testing.T) {
	if !auth.IdentifiesUsers() {
		t.Skip("the kernel does not identify Unix users")
	}
	for _, c := range []struct {
		name string
		protection
		callers []caller
	}{
		{"default", protection{}, []caller{
			{name: "own user", messages: joiner, http: admin},
			{name: "own launcher", claims: launcher, messages: launcher, http: admin},
			{name: "other user", from: otherUser},
			{name: "other user with a token", from: otherUser, token: "admin"},
			{name: "other user as the launcher", from: otherUser, claims: launcher},
			{name: "other user as a node", from: otherUser, claims: member},
			{name: "other machine", from: otherMachine},
			{name: "other machine as a node", from: otherMachine, claims: member},
		}},
		{"insecure", protection{insecure: true}, []caller{
			{name: "other user", from: otherUser, messages: joiner, http: admin},
			{name: "other machine", from: otherMachine, messages: joiner, http: admin},
		}},
		{"tokens", protection{tokens: true}, []caller{
			{name: "own user", messages: joiner},
			{name: "own user with a wrong token", token: "wrong", messages: joiner},
			{name: "own user as a reader", token: "role:read-only", messages: reader, http: reader},
			{name: "other user", from: otherUser},
			{name: "other machine", from: otherMachine},
			{name: "wrong token", from: otherMachine, token: "wrong"},
			{name: "editor", from: otherMachine, token: editsTodo, http: scoped},
			{name: "viewer", from: otherMachine, token: readsTodo, http: scoped},
			{name: "editor of another namespace", from: otherMachine, token: editsOther, http: scoped},
			{name: "reader", from: otherMachine, token: "role:read-only", messages: reader, http: reader},
			{name: "writer", from: otherMachine, token: "role:read-write", messages: writer, http: writer},
			{name: "writer as the launcher", from: otherMachine, token: "role:read-write", claims: launcher, messages: writer, http: writer},
			{name: "writer as a node", from: otherMachine, token: "role:read-write", claims: member, http: writer},
			{name: "admin", from: otherMachine, token: "admin", messages: joiner, http: admin},
		}},
		{"tokens and insecure", protection{tokens: true, insecure: true}, []caller{
			{name: "other machine", from: otherMachine},
		}},
		{"certificates", protection{certs: true}, []caller{
			{name: "own user"},
			{name: "another authority", cert: "foreign"},
			{name: "reader", cert: "read-only", messages: reader, http: reader},
			{name: "writer", cert: "read-write", messages: writer, http: writer},
			{name: "admin", from: otherMachine, cert: "admin", messages: admin, http: admin},
			{name: "admin as the launcher", cert: "client", claims: launcher, messages: admin, http: admin},
			{name: "admin as a node", cert: "client", claims: member, http: admin},
			{name: "joining node", cert: "node", messages: joiner, http: admin},
			{name: "launcher", cert: "launcher", claims: launcher, messages: launcher, http: admin},
		}},
		{"certificates and tokens", protection{certs: true, tokens: true}, []caller{
			{name: "only a token", token: "admin"},
			{name: "only a certificate", cert: "admin", messages: admin},
			{name: "lower token", cert: "admin", token: "role:read-only", messages: admin, http: reader},
			{name: "lower certificate", cert: "read-only", token: "admin", messages: reader, http: reader},
			{name: "editor", cert: "read-write", token: editsTodo, messages: writer, http: scoped},
			{name: "editor with a reader's certificate", cert: "read-only", token: editsTodo, messages: reader, http: scoped},
			{name: "admin", cert: "admin", token: "admin", messages: admin, http: admin},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cluster := startProtected(t, c.protection)
			for _, who := range c.callers {
				t.Run(who.name, func(t *testing.T) {
					if who.from == otherUser && os.Geteuid() != 0 {
						t.Skip("only root can create another user's socket")
					}
					cluster.checkMessages(t, who)
					cluster.checkRoutes(t, who)
				})
			}
		})
	}
}

func TestEveryRequestIsClassified(t *testing.T) {
	var defined []string
	for op := message.NONE; op.Valid(); op++ {
		defined = append(defined, op.String())
	}
	for _, route := range web.Operations() {
		defined = append(defined, route.Method+" "+route.Path)
	}
	defined = append(defined, profiles)

	listed := map[string]int{}
	for _, name := range notRequests {
		listed[name]++
	}
	for _, names := range operationsOf {
		for name := range strings.FieldsSeq(names) {
			listed[name]++
		}
	}
	for _, class := range routeClasses {
		for _, route := range class.list() {
			listed[route]++
		}
	}

	for _, name := range defined {
		if listed[name] != 1 {
			t.Errorf("%s is listed %d times in access_rules_test.go; decide who may send it, and list it once", name, listed[name])
		}
		delete(listed, name)
	}
	for name := range listed {
		t.Errorf("access_rules_test.go lists %s, which does not exist", name)
	}
}

func (c routeClass) list() (routes []string) {
	for line := range strings.Lines(strings.TrimSpace(c.routes)) {
		routes = append(routes, strings.TrimSpace(line))
	}
	return routes
}

// checkMessages sends every operation to the message port.
func (c *accessCluster) checkMessages(t *testing.T, who caller) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	wire := c.transportOf(t, who)
	send := func(m message.Message) (*message.Message, error) {
		m.Source = message.NoNode
		m.Final = message.NoNode
		return wire.Call(ctx, 0, &m, nil)
	}

	if who.messages == outsider {
		_, err := send(message.Message{Op: message.TEST})
		if !errors.Is(err, &message.Error{Code: message.Forbidden}) {
			t.Errorf("the connection must be refused, but TEST gets %v", err)
		}
		if c.protection == (protection{}) && !advisesAlternatives(fmt.Sprint(err)) {
			t.Errorf("the refusal does not say how to get access: %v", err)
		}
		return
	}

	requests := slices.Clone(messagesWithArguments)
	for op := message.NONE; op.Valid(); op++ {
		for need, names := range operationsOf {
			if slices.Contains(strings.Fields(names), op.String()) {
				requests = append(requests, classifiedMessage{op.String(), need, message.Message{Op: op}})
			}
		}
		if slices.Contains(notRequests, op.String()) {
			a, err := send(message.Message{Op: op})
			if err != nil || (a.Status != message.Forbidden && a.Status != message.Unsupported) {
				t.Errorf("%s is not a request, but gets %v, %v", op, a, err)
			}
		}
	}

	// A permitted request lacks its arguments, so it may fail in any other way.
	for _, r := range requests {
		a, err := send(r.m)
		if err != nil {
			t.Fatalf("%s: %v", r.name, err)
		}
		if permitted := who.messages >= r.need; permitted == (a.Status == message.Forbidden) {
			t.Errorf("%s: permitted must be %t, but the reply is %s: %s", r.name, permitted, a.Status, a.Text)
		}
	}
}

func advisesAlternatives(refusal string) bool {
	return strings.Contains(refusal, "--token-file") && strings.Contains(refusal, "--certs") && strings.Contains(refusal, "--insecure")
}

var placeholder = regexp.MustCompile(`\{\w+\}`)

// checkRoutes sends a request for every route to the HTTP port.
func (c *accessCluster) checkRoutes(t *testing.T, who caller) {
	pages := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.dial(ctx, who.from, address)
	}}
	defer pages.CloseIdleConnections()
	base := "http://" + c.httpAddress
	if c.certs {
		base = "https://" + c.httpAddress
		pages.TLSClientConfig = c.tlsOf(who)
	}

	for _, class := range routeClasses {
		for _, route := range class.list() {
			method, path, _ := strings.Cut(route, " ")
			path = strings.ReplaceAll(path, "{ns}", "todo")
			path = placeholder.ReplaceAllString(path, "9") // no node, company or snapshot has this ID
			status, refusal, err := sendRoute(t, pages, method, base+path, who.token)

			switch {
			case c.certs && (who.cert == "" || who.cert == "foreign"):
				if err == nil {
					t.Errorf("%s: the handshake must fail, but the status is %d", route, status)
				}
				return
			case err != nil:
				t.Fatalf("%s: %v", route, err)
			case c.permits(who, class, route) != (refusal == ""):
				t.Errorf("%s: permitted must be %t, but the response is %d %s", route, refusal != "", status, refusal)
			case refusal != "" && c.protection == (protection{}) && !advisesAlternatives(refusal):
				t.Errorf("%s: the refusal does not say how to get access: %s", route, refusal)
			}
		}
	}
}

// permits reports whether the HTTP port must serve a route of this class.
func (c *accessCluster) permits(who caller, class routeClass, route string) bool {
	switch {
	case who.http == outsider && !c.tokens: // the static files are public only so that the page can ask for a token
		return route == liveness
	case who.http == scoped && class.need != outsider:
		certified := who.cert != "read-only" || class.need == reader
		return certified && slices.Contains(class.scopes, who.token)
	}
	return who.http >= class.need
}

// sendRoute makes a request without a body. If that is refused for its credentials, refusal is the response's body.
func sendRoute(t *testing.T, pages *http.Transport, method, url, token string) (status int, refusal string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel() // ends a stream
	request := testcluster.Must[*http.Request](t)(http.NewRequestWithContext(ctx, method, url, nil))
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := pages.RoundTrip(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusUnauthorized && response.StatusCode != http.StatusForbidden {
		return response.StatusCode, "", nil
	}
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, string(body), err
}
