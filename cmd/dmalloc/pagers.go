package main

import (
	"bytes"
	"os"
	"slices"
	"strings"

	"dmalloc/internal/core/text"
	"dmalloc/internal/server/documents/mirror"
	"dmalloc/message"
)

const pagersUsage = "comma-separated HOST:PORT addresses that nodes may contact for namespaces that use the remote pager; with HOST:PORT=FILE, the first line of FILE is sent as the token"

// readPagerHosts parses the values of --pager-hosts.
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
				return nil, usage("--pager-hosts: read the token for %s: %v", address, err)
			}
			line, _, _ := bytes.Cut(b, []byte("\n"))
			h.Token = strings.TrimSpace(string(line))
			if h.Token == "" || strings.ContainsAny(h.Token, " \t") {
				return nil, usage("--pager-hosts: invalid token in %s: the first line must be a single word", file)
			}
		}

		disagrees := func(earlier message.PagerHost) bool { return earlier.Address == h.Address && earlier.Token != h.Token }
		if slices.ContainsFunc(all, disagrees) {
			return nil, usage("--pager-hosts: %s is listed twice, with different tokens or once without one; remove one entry", address)
		}
		all = append(all, h)
	}
	return all, nil
}

// pagerTokenFiles returns the files that the values of --pager-hosts name.
func pagerTokenFiles(given []string) (files []string) {
	for _, s := range given {
		if _, file, ok := strings.Cut(strings.TrimSpace(s), "="); ok {
			files = append(files, file)
		}
	}
	return files
}
