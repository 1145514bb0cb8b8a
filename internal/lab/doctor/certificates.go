package doctor

import (
	"fmt"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/core/observe/health"
)

// Certificates are the files in the directory of --certs.
type Certificates struct {
	Dir      string
	Err      string // why they cannot be read
	Now      time.Time
	Expiries []certs.Expiry // the first is that of the certificate authority
}

// MeasureCertificates reads the certificates in a directory.
func MeasureCertificates(dir string) *Certificates {
	all, err := certs.Expiries(dir)
	c := &Certificates{Dir: dir, Now: time.Now(), Expiries: all}
	if err != nil {
		c.Err = err.Error()
	}
	return c
}

// certificates reports on the authority, and on whichever other certificate expires first.
func certificates(f Facts) (out []Finding) {
	c := f.Certificates
	if c == nil {
		return nil
	}
	if c.Err != "" {
		return []Finding{finding("certs", Fail, "point --certs to a directory created by `dmalloc certs`", "%s", c.Err)}
	}

	authority := c.Expiries[0]
	out = append(out, c.finding(authority, 0, health.ReplaceAdvice)) // 0: this line mentions no other certificates

	first := authority // expires first
	due := 0           // certificates that are due for renewal
	for _, e := range c.Expiries[1:] {
		if e.At.Before(first.At) {
			first = e
		}
		if e.At.Sub(c.Now) < health.RenewalTime { // it expires soon, or has expired
			due++
		}
	}
	if !first.Authority { // if the authority expires first, renewing the others would not help
		out = append(out, c.finding(first, due-1, health.RenewAdvice)) // if any is due, first is among them
	}
	return out
}

// finding describes one certificate. others is the number of other certificates that are due for renewal.
func (c *Certificates) finding(e certs.Expiry, others int, advice string) Finding {
	date := e.At.UTC().Format(time.DateOnly)
	also := ""
	if others > 0 {
		also = fmt.Sprintf(" (%d more are due for renewal)", others)
	}

	left := e.At.Sub(c.Now)
	switch {
	case left < 0:
		return finding("certs", Fail, advice, "%s in %s expired on %s%s", e.File, c.Dir, date, also)
	case left < health.RenewalTime:
		return finding("certs", Warn, advice, "%s in %s expires on %s%s", e.File, c.Dir, date, also)
	case e.Authority:
		return finding("certs", Pass, "", "%s in %s is valid until %s", e.File, c.Dir, date)
	}
	return finding("certs", Pass, "", "the other certificates are valid until %s or later", date)
}

// nodeCertificates reports on the certificates that the running nodes use, which may differ from the files here.
func nodeCertificates(c *Cluster) (out []Finding) {
	for _, e := range c.Certificates {
		level := Warn
		if e.Expired {
			level = Fail
		}
		out = append(out, finding("certs", level, e.Advice(), "%s", e))
	}
	return out
}
