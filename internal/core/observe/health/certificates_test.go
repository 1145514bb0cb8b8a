package health

import (
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

func TestCertificateExpiry(t *testing.T) {
	now := time.Date(2030, 6, 1, 12, 0, 0, 0, time.UTC)
	day := func(n int) int64 { return now.AddDate(0, 0, n).UnixMilli() }
	for _, c := range []struct {
		days      [3]int // until each node's certificate expires
		authority int
		verdict   string
		warning   string
	}{
		{[3]int{30, 30, 365}, 3000, "healthy: 3 nodes, 3 companies, all replicas available", ""},
		{[3]int{29, 29, 365}, 3000, "healthy: 3 nodes, 3 companies, all replicas available; 1 warning", "the certificates of nodes 0,1 expire on 2030-06-30; " + RenewAdvice},
		{[3]int{365, -1, 365}, 3000, "degraded: the certificate of node 1 expired on 2030-05-31", "the certificate of node 1 expired on 2030-05-31, so new connections fail; " + RenewAdvice},
		{[3]int{9, 9, 9}, 9, "healthy: 3 nodes, 3 companies, all replicas available; 1 warning", "the CA certificate (ca.crt) on nodes 0,1,2 expires on 2030-06-10; " + ReplaceAdvice},
		{[3]int{-1, -1, -1}, -1, "degraded: the CA certificate (ca.crt) on nodes 0,1,2 expired on 2030-05-31",
			"the CA certificate (ca.crt) on nodes 0,1,2 expired on 2030-05-31, so new connections fail; " + ReplaceAdvice},
	} {
		v := healthyView(3)
		for id, s := range v.Statuses {
			s.TimeMS, s.Certificates = day(0), &message.CertificateStatus{ExpiresMS: day(c.days[id]), AuthorityExpiresMS: day(c.authority)}
			v.Statuses[id] = s
		}
		r := Evaluate(v)
		if r.Verdict != c.verdict || !strings.HasPrefix(r.Verdict, string(r.State)) || strings.Join(r.Warnings, "\n") != c.warning {
			t.Errorf("%v, authority %d: state %s, verdict %q, warnings %q", c.days, c.authority, r.State, r.Verdict, r.Warnings)
		}
	}
}
