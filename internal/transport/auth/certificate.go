package auth

import (
	"crypto/tls"
	"fmt"
	"strings"
)

// CertificateName identifies the certificate of a peer in logs. It returns "" if there is none.
func CertificateName(s *tls.ConnectionState) string {
	if s == nil || len(s.PeerCertificates) == 0 {
		return ""
	}
	c := s.PeerCertificates[0]
	return fmt.Sprintf("certificate %X (%s)", c.SerialNumber.Bytes(), c.Subject.CommonName)
}

// AboutCertificate reports whether a TLS handshake failed because of a certificate, rather than, for example, because a probe only
// opened the port. It takes the text of the error, because net/http provides nothing else.
func AboutCertificate(text string) bool { return strings.Contains(text, "certificate") }
