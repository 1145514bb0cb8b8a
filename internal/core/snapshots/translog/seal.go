package translog

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"
)

// The seal is a checksum of a receipt, in the form of a signature line. A verifier must ignore signatures of unknown keys, and so
// would not notice damage to the signature of a node that joined after its key file was written. Anybody can compute a seal: it
// detects accidents, and proves nothing.

const sealName = "dmalloc/seal"

// sealID returns the 4-byte key ID with which a seal begins, as every signature does. It is computed like that of a key (see
// keyID) whose kind is 0xff and whose bytes are sealName.
func sealID() []byte {
	id := sha256.Sum256([]byte(sealName + "\n\xff" + sealName))
	return id[:4:4]
}

// seal returns the seal's line for the text before it.
func seal(before []byte) string {
	sum := sha256.Sum256(before)
	return "— " + sealName + " " + base64.StdEncoding.EncodeToString(append(sealID(), sum[:]...)) + "\n"
}

// isSeal recognizes the seal by its name or by its key ID, so that damage to one of them does not hide it.
func isSeal(line string) bool {
	words := strings.Fields(line)
	if len(words) != 3 || words[0] != "—" {
		return false
	}
	sig, _ := base64.StdEncoding.DecodeString(words[2]) // a damaged line may still begin with the ID
	return words[1] == sealName || bytes.HasPrefix(sig, sealID())
}

// unseal stores the signed checkpoint in p.Signed without its seal. It keeps the seal and the text before it, for intact. head is
// the part of the file before the checkpoint.
func (p *Proof) unseal(head, signed string) {
	p.Signed = []byte(signed)
	at := 0
	for l := range strings.Lines(signed) {
		if isSeal(l) {
			p.seal = l
			p.beforeSeal = head + signed[:at]
			p.Signed = []byte(signed[:at] + signed[at+len(l):])
		}
		at += len(l)
	}
}

// intact reports whether the receipt has no seal, or still has everything that was sealed. s is its verified checkpoint.
//
// Other programs may have added signatures and reordered them, which changes the text before the seal. If the seal does not
// match, intact therefore tries to rebuild the original text, which had only the nodes' signatures, sorted as Gather sorts them.
// It first uses the signatures that the key file has verified, and then also those of nodes that the key file does not list.
func (p *Proof) intact(s *Signed) bool {
	if p.seal == "" || p.seal == seal([]byte(p.beforeSeal)) {
		return true
	}

	unsigned := Proof{Leaf: p.Leaf, Index: p.Index, Path: p.Path, Signed: []byte(s.Text() + "\n")}
	for _, signatures := range [][]string{s.verified, slices.Concat(s.verified, s.unknown)} {
		var lines []string
		for _, l := range signatures {
			if strings.HasPrefix(l, "— "+nodeNamePrefix(s.Origin.Cluster)) {
				lines = append(lines, l)
			}
		}
		slices.Sort(lines)
		rebuilt := append(unsigned.body(), strings.Join(lines, "")...)
		if p.seal == seal(rebuilt) {
			return true
		}
	}
	return false
}
