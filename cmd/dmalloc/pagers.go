package main

import (
	"bytes"
	"os"
	"strings"

	"dmalloc/internal/core/text"
	"dmalloc/internal/server/mirror"
	"dmalloc/message"
)

const pagersUsage = "hosts that nodes may call for namespaces with the pager remote: HOST:PORT, with commas between them. HOST:PORT=FILE names a file whose first line is the token that the host wants"

// readPagerHosts judges what --pager-hosts was given.
func readPagerHosts(given []string) (all []message.PagerHost, err error) {
	for _, s := range given {
		address, file, hasToken := strings.Cut(strings.TrimSpace(s), "=")
		h, err := mirror.ParseHost(address)
		if err != nil {
			return nil, usage("--pager-hosts: %v", err)
		}
		if hasToken {
			b, err := os.ReadFile(file)
			if err == nil {
				b, err = text.Decode(b)
			}
			if err != nil {
				return nil, usage("--pager-hosts: the token for %s: %v", address, err)
			}
			line, _, _ := bytes.Cut(b, []byte("\n"))
			if h.Token = strings.TrimSpace(string(line)); h.Token == "" || strings.ContainsAny(h.Token, " \t") {
				return nil, usage("--pager-hosts: the first line of %s is no token; it is one word", file)
			}
		}
		all = append(all, h)
	}
	return all, nil
}
