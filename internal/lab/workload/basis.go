package workload

import (
	"context"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"time"

	"dmalloc/internal/command/basis"
)

// Most HTTP callers that state their age also send a basis (package basis), as the Python client does. They share the bases that
// the nodes have issued, however old, so a request often has one from before a move, a drop or a restore.

const basisHeader = "Idempotency-Basis"

// takesBasis matches the routes that accept a basis.
var takesBasis = regexp.MustCompile(`^((PUT|POST|DELETE) /v1/tables/[^/?]+/[^/?]+|POST /v1/locks/|POST /v1/transactions)`)

// bases is what a caller keeps between its attempts, by route, because a request may consist of two calls.
type bases map[string]*carried

// carried is the basis of one call.
type carried struct {
	text      string
	keySuffix string // makes the idempotency key a new one, after the first basis was outdated
	answered  bool   // an attempt has got a final answer, so later ones must not start a new request
}

// basisOf returns what the call q of a caller carries, or nil.
func (s *Set) basisOf(q httpRequest, by caller) *carried {
	removesPrefix := strings.HasPrefix(q.route, "POST /v1/tables/") && strings.HasSuffix(q.route, "/remove")
	if by.bases == nil || by.key == "" || removesPrefix || !takesBasis.MatchString(q.route) {
		return nil
	}
	if by.bases[q.route] == nil {
		text, _ := s.issued.LoadOrStore(subjectOf(q), "none")
		by.bases[q.route] = &carried{text: text.(string)}
	}
	return by.bases[q.route]
}

// firstTable finds the name of a table in a path, or in the body of a transaction.
var firstTable = regexp.MustCompile(`/v1/tables/([^/]+)|"table": ?"([^"]+)`)

// subjectOf returns the name of the first table that a call uses, or "".
func subjectOf(q httpRequest) string {
	if found := firstTable.FindStringSubmatch(q.route + q.body); found != nil {
		return found[1] + found[2]
	}
	return ""
}

// openWithBasis is open for a call that may carry a basis. It sends the call again, as a new request, if the basis is outdated.
func (s *Set) openWithBasis(ctx context.Context, q httpRequest, by caller, rng *rand.Rand) (*http.Response, error) {
	c := s.basisOf(q, by)
	if c == nil {
		return s.open(ctx, q, by, rng)
	}

	q.basis = c.text
	keyed := by
	keyed.key += c.keySuffix
	a, err := s.open(ctx, q, keyed, rng)
	if err != nil {
		return nil, err
	}

	issued, maxAge, conditional := strings.Cut(a.Header.Get(basisHeader), "; max-age=")
	limit, _ := time.ParseDuration(maxAge + "s")
	mayFollow := !c.answered && (!conditional || time.Since(*by.first) < limit)
	needsNewKey := issued == "outdated" || issued == "restored"
	switch {
	case mayFollow && needsNewKey:
		_ = a.Body.Close()
		s.issued.Delete(subjectOf(q))
		*c = carried{text: "none", keySuffix: " again"}
		return s.openWithBasis(ctx, q, by, rng)
	case mayFollow && conditional: // the basis was renewed after a recovery
		_ = a.Body.Close()
		c.text = issued
		return s.openWithBasis(ctx, q, by, rng)
	case !needsNewKey && issued != "":
		s.issued.Store(subjectOf(q), issued)
	}
	c.answered = c.answered || a.StatusCode < http.StatusInternalServerError
	return a, nil
}

// basisPredatesRollback reports whether a caller has sent a basis from before a restore or a recovery, whose retries get TooOld.
func (s *Set) basisPredatesRollback(by caller) bool {
	for _, c := range by.bases {
		b := basis.Parse(c.text)
		if b == nil {
			continue
		}
		d, err := s.heaps[0].Decided(s.serving)
		if err != nil || d.Generations() != b.Generations {
			return true
		}
	}
	return false
}
