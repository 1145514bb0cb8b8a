package web

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"hash"
	"strings"

	"dmalloc/message"
)

// checksum pairs a digest from a header with the running hash of the body.
type checksum struct {
	header string
	hash   hash.Hash
	want   []byte
}

// digests are the headers with checksums of a body: two from RFC 9530, and the two older ones that it replaces.
var digests = []string{"Content-Digest", "Repr-Digest", "Digest", "Content-Md5"}

var hashes = map[string]func() hash.Hash{"sha-256": sha256.New, "sha-512": sha512.New, "md5": md5.New}

// checksums parses the digest headers. It refuses one that has only unknown algorithms, because the sender relies on the check.
func (c *Call) checksums() (all []checksum, err error) {
	for _, name := range digests {
		value := strings.Join(c.R.Header.Values(name), ",")
		if value == "" {
			continue
		}
		coversResource := name != "Content-Digest" && name != "Content-Md5"
		if coversResource && c.R.Header.Get("Content-Range") != "" {
			return nil, message.Errorf(message.InvalidArgument,
				"%s covers the whole resource, but the body is only a part of it; nothing was changed; use Content-Digest, which covers the body",
				name)
		}
		if name == "Content-Md5" {
			value = "md5=" + value // the other headers are lists of ALGORITHM=BASE64
		}

		before := len(all)
		for item := range strings.SplitSeq(value, ",") {
			algorithm, text, _ := strings.Cut(strings.TrimSpace(item), "=")
			newHash := hashes[strings.ToLower(algorithm)]
			if newHash == nil {
				continue
			}

			sum := checksum{header: name, hash: newHash()}
			encoded := strings.Trim(strings.TrimSpace(text), ":") // RFC 9530 puts colons around the base64
			sum.want, err = base64.StdEncoding.DecodeString(encoded)
			if err != nil || len(sum.want) != sum.hash.Size() {
				return nil, message.Errorf(message.InvalidArgument,
					"%s is not a valid checksum; nothing was changed; use the form Content-Digest: sha-256=:BASE64:",
					FormatHeader(name, value))
			}
			all = append(all, sum)
		}
		if len(all) == before { // the header has no known algorithm
			return nil, message.Errorf(message.InvalidArgument,
				"unsupported checksum algorithm in %s; nothing was changed; use sha-256 or sha-512", FormatHeader(name, value))
		}
	}
	return all, nil
}

// Verify compares a body that was read to its end with its checksums.
func (u *Upload) Verify() error {
	for _, sum := range u.sums {
		if !bytes.Equal(sum.hash.Sum(nil), sum.want) {
			return message.Errorf(message.InvalidArgument,
				"the body does not match the checksum in %s: either the body was corrupted in transit or the checksum is wrong; send the request again",
				sum.header)
		}
	}
	return nil
}
