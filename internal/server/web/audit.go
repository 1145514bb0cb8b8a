package web

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/server/observe/audit"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// logRequest logs a request that was refused, administrative or destructive. It leaves out the query, where a caller may have put
// a token by mistake. The route rt and the token who may be nil.
func (s *Server) logRequest(r *http.Request, rt *Route, who *credential, status int, err error) {
	refused := err != nil && (status == http.StatusUnauthorized || status == http.StatusForbidden)
	audited := rt != nil && (rt.access() == message.Admin || rt.Destructive)
	if !refused && !audited {
		return
	}

	// Identify the caller by the names of its certificate and its token, as far as it has them.
	names := []string{auth.CertificateName(r.TLS), cmp.Or(who, anonymous).name}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	entry := audit.Request{
		Caller: audit.Caller{Address: r.RemoteAddr, Credential: strings.Join(names, ", ")},
		Name:   r.Method,
		Target: r.URL.Path,
	}
	if refused {
		s.cfg.Audit.Refused(entry, err.Error())
	} else {
		administrative := !rt.Destructive
		s.cfg.Audit.Finished(entry, administrative, strconv.Itoa(cmp.Or(status, http.StatusOK))) // no status means 200
	}
}

// handshakeErrors is the error log of net/http, which reports a refused certificate in no other way. It drops all other lines,
// because any client can cause them.
type handshakeErrors struct{ log *audit.Log }

func (h handshakeErrors) Write(line []byte) (int, error) {
	rest, isHandshake := strings.CutPrefix(strings.TrimSpace(string(line)), "http: TLS handshake error from ")
	address, why, _ := strings.Cut(rest, ": ")
	if isHandshake && auth.AboutCertificate(why) {
		h.log.Refused(audit.Request{Caller: audit.Caller{Address: address}, Name: "connect"}, why)
	}
	return len(line), nil
}
