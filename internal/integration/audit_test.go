package integration_test

import (
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport/auth"
	"dmalloc/node"
)

// requestLog collects the lines that package audit writes on all nodes.
type requestLog struct {
	mu   sync.Mutex
	text string
}

func (l *requestLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, rest, _ := strings.Cut(string(line), " msg="); strings.Contains(rest, "part=requests") {
		l.text += strings.Replace(rest, " part=requests", "", 1)
	}
	return len(line), nil
}

// expect checks that the lines since the last call match a pattern.
func (l *requestLog) expect(t *testing.T, pattern string) {
	t.Helper()
	time.Sleep(time.Second) // an HTTP request is logged after its response
	l.mu.Lock()
	defer l.mu.Unlock()
	if !regexp.MustCompile("^"+pattern+"$").MatchString(l.text) || strings.Contains(l.text, "s3cret") {
		t.Errorf("the log does not match\n%s\nor has a secret:\n%s", pattern, l.text)
	}
	l.text = ""
}

func newLoggedCluster(t *testing.T, tokens ...[]byte) (*testcluster.API, *requestLog) {
	log := new(requestLog)
	return testcluster.Start(t, testcluster.Config{Nodes: 1, HTTP: true, Node: func(c *node.Config) {
		c.Log, c.Tokens = slog.New(slog.NewTextHandler(log, nil)), tokens
	}}).API(), log
}

func tokenEntry(token, role string) []byte { return append(new(auth.KeyOf(token))[:], role...) }

func TestSlowRequestsAreLogged(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a, log := newLoggedCluster(t)
		a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"text"}`, `PUT /v1/tables/t/fast "s3cret"`)
		log.expect(t, "")
		a.Nodes[0].SetFaults(faults.View{DiskSlow: 600 * time.Millisecond})
		a.Do(t, `PUT /v1/tables/t/a%0Ab "s3cret"`)
		log.expect(t, `("slow request" request=CHANGE result=\w+ company=1 table=t key="a\\nb" took=\S+ queue=\S+ commit=([5-9]\d\dms|[\d.]+s) other=\S+\n)+`)
		a.Nodes[0].SetFaults(faults.View{})
	})
}

func TestAdministrativeRequestsAreLogged(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a, log := newLoggedCluster(t, tokenEntry("s3cret-reader", "role:read-only"), tokenEntry("s3cret-admin", ""))
		const admin, reader = "Authorization: Bearer s3cret-admin", "Authorization: Bearer s3cret-reader"
		for _, request := range []string{`PUT /v1/tables/t {"keys":"text","type":"text"}`, `PUT /v1/tables/u {"keys":"text","type":"text"}`, `PUT /v1/tables/t/k "v"`, "DELETE /v1/tables/t/k"} {
			a.Send(0, request, admin)
		}
		log.expect(t, "")
		a.Send(0, "POST /v1/snapshots {}", admin)
		a.Send(0, "DELETE /v1/tables/t", admin)
		log.expect(t, `"administrative request" request=POST target=/v1/snapshots caller=\S+ credential="token 2" result=201\n`+
			`"destructive request" request=DELETE target=/v1/tables/t caller=\S+ credential="token 2" result=204\n`)
		a.Send(0, "DELETE /v1/tables/u", reader)
		a.Send(0, "GET /v1/tables/a%0Ab?token=s3cret", "Authorization: Bearer s3cret-wrong")
		log.expect(t, `"access refused" request=DELETE target=/v1/tables/u caller=\S+ credential="token 1" reason="this token has the role read-only.*\n`+
			`"access refused" request=GET target="/v1/tables/a\\nb" caller=\S+ reason=.*\n`)

		c := a.Dial(0)
		s, err := c.Snap(t.Context(), "")
		if err == nil {
			err = c.DropTable(t.Context(), "u")
		}
		if err != nil {
			t.Fatal(err)
		}
		log.expect(t, `"administrative request" request=KEEP target=`+s.ID+` caller=\S+ result=\w+\n"destructive request" request=TABLEDROP target=u caller=\S+ result=\w+\n`)
	})
}

// AUTH4
func TestRevokedTokenEndsItsStreams(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a, _ := newLoggedCluster(t, tokenEntry("leaves", ""), tokenEntry("stays", ""))
		watch := func(token string) (ended chan struct{}) {
			r := testcluster.Must[*http.Request](t)(http.NewRequestWithContext(t.Context(), "GET", "http://"+a.Nodes[0].Status().HTTP+"/v1/picture/watch", nil))
			r.Header.Set("Authorization", "Bearer "+token)
			response, err := a.HTTPClient().Do(r)
			if err != nil || response.StatusCode != http.StatusOK {
				t.Fatal(response, err)
			}
			ended = make(chan struct{}, 1)
			go func() { // ends with the test's context
				_, _ = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
				ended <- struct{}{}
			}()
			return ended
		}
		leaves, stays := watch("leaves"), watch("stays")
		if err := a.Nodes[0].SetTokens([][]byte{tokenEntry("stays", "")}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if len(leaves) != 1 || len(stays) != 0 {
			t.Errorf("%d streams of the revoked token have ended, and %d of the other", len(leaves), len(stays))
		}
	})
}
