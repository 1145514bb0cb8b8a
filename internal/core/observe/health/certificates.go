package health

import (
	"fmt"
	"slices"
	"time"

	"dmalloc/message"
)

// RenewalTime is how long before a certificate expires the user is warned.
const RenewalTime = 30 * 24 * time.Hour

// What to do about a certificate that has expired or soon will.
const (
	RenewAdvice   = "run `dmalloc certs DIR --renew` and copy the new files to every host; running nodes load them without a restart"
	ReplaceAdvice = "a certificate authority cannot be renewed: create a new one with `dmalloc certs NEWDIR`, copy it to every host, and restart the cluster with `--certs NEWDIR`"
)

// Expiry is a certificate that has expired, or expires within RenewalTime.
type Expiry struct {
	Authority bool             `json:"authority"` // it is the authority's certificate, not the nodes' own
	Nodes     []message.NodeID `json:"nodes"`     // that use it, or one with the same date
	Date      string           `json:"date"`      // in UTC
	Expired   bool             `json:"expired"`
}

// String says which certificates expire when.
func (e Expiry) String() string {
	subject, verb := "the certificate of "+nodes(e.Nodes), "expires"
	if e.Authority {
		subject = "the CA certificate (ca.crt) on " + nodes(e.Nodes)
	} else if len(e.Nodes) > 1 {
		subject, verb = "the certificates of "+nodes(e.Nodes), "expire"
	}
	if e.Expired {
		verb = "expired"
	}
	return fmt.Sprintf("%s %s on %s", subject, verb, e.Date)
}

// Advice says what to do.
func (e Expiry) Advice() string {
	if e.Authority {
		return ReplaceAdvice
	}
	return RenewAdvice
}

// certificates reports the certificates that need attention, each by the clock of its node. Open connections keep working after
// a certificate has expired, so a cluster seems healthy until the first reconnect fails.
func (ev *evaluator) certificates() {
	for _, n := range ev.report.Nodes {
		s, answers := ev.answers(n.ID)
		if !answers || s.Certificates == nil {
			continue
		}
		c := s.Certificates
		ev.expiry(n.ID, true, c.AuthorityExpiresMS, s.TimeMS) // the authority's certificate
		if c.ExpiresMS < c.AuthorityExpiresMS {               // otherwise renewing it would not help
			ev.expiry(n.ID, false, c.ExpiresMS, s.TimeMS)
		}
	}
	for _, e := range ev.report.Certificates {
		if e.Expired {
			ev.warn("%s, so new connections fail; %s", e, e.Advice())
		} else {
			ev.warn("%s; %s", e, e.Advice())
		}
	}
}

// expiry adds a node's certificate to the report if it expires within RenewalTime. Nodes with the same date share an entry.
func (ev *evaluator) expiry(node message.NodeID, authority bool, endMS, nowMS int64) {
	if endMS-nowMS >= RenewalTime.Milliseconds() {
		return
	}
	e := Expiry{
		Authority: authority,
		Date:      time.UnixMilli(endMS).UTC().Format(time.DateOnly),
		Expired:   nowMS > endMS,
	}
	all := ev.report.Certificates

	i := slices.IndexFunc(all, func(x Expiry) bool {
		return x.Authority == e.Authority && x.Date == e.Date && x.Expired == e.Expired
	})
	if i < 0 {
		i = len(all)
		all = append(all, e)
	}
	all[i].Nodes = append(all[i].Nodes, node)
	ev.report.Certificates = all
}

// expired describes the expired certificates, for the verdict.
func (ev *evaluator) expired() (parts []string) {
	for _, e := range ev.report.Certificates {
		if e.Expired {
			parts = append(parts, e.String())
		}
	}
	return parts
}
