package main

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// evidenceResult is the JSON result of verifying evidence.
type evidenceResult struct {
	File        string          `json:"file"`
	OK          bool            `json:"ok"`
	Node        *message.NodeID `json:"node,omitempty"`
	Description string          `json:"what,omitempty"`
	Cluster     string          `json:"cluster,omitempty"`
	Key         string          `json:"key,omitempty"`
	Known       bool            `json:"key_checked"` // a key file confirms that the key belongs to the node
	Error       *jsonError      `json:"error,omitempty"`
}

// maxEvidenceSize exceeds the size of any valid evidence file, in any text encoding.
const maxEvidenceSize = 64 << 10

// isEvidence reports whether a file starts like evidence, in any supported text encoding.
func isEvidence(r *bufio.Reader) bool {
	begin, _ := r.Peek(r.Size())
	decoded, err := text.Decode(begin[:len(begin)&^1]) // round the length down to an even number, which UTF-16 needs
	return err == nil && signed.IsEvidence(decoded)
}

// verifyEvidence verifies evidence: a proof that a replica of signed registers has lied, made of statements that it has signed.
// In it, Member.Node is the accused node, and Answer.By is the public key that signed. The evidence alone does not show that the
// key is that node's, so keyFile, if it is set, is checked for that.
func verifyEvidence(r io.Reader, name, keyFile string) (c evidenceResult, err error) {
	c.File = name
	b, err := io.ReadAll(io.LimitReader(r, maxEvidenceSize))
	if err == nil {
		b, err = text.Decode(b)
	}
	var e signed.Evidence
	if err == nil {
		err = e.UnmarshalJSON(b)
	}
	if err == nil {
		c.Description, err = e.Proves(signed.Verify)
	}
	if err == nil && keyFile != "" {
		err = checkSignerKey(&e, keyFile)
	}
	if err != nil {
		return evidenceResult{File: name}, err
	}

	c.OK = true
	c.Node = &e.Member.Node
	c.Cluster = e.Cluster
	c.Key = e.Answer.By.String()
	c.Known = keyFile != ""
	return c, nil
}

// checkSignerKey returns an error unless the key file lists the key that signed the evidence as the accused node's key.
func checkSignerKey(e *signed.Evidence, file string) error {
	keys, err := readKeys(file)
	if err != nil {
		return err
	}
	// A line of the key file starts with the name of the key and a plus sign.
	name := translog.NodeName(e.Cluster, e.Member.Node) + "+"
	isSigner := func(line string) bool {
		key, err := translog.PublicOf(line)
		return err == nil && key == e.Answer.By && strings.HasPrefix(line, name)
	}
	if !slices.ContainsFunc(keys.Public, isSigner) {
		return message.Errorf(message.Broken,
			"the evidence proves a lie, but %s does not list the signer's key for node %s of cluster %s; if the node was wiped, use a key file from before the wipe",
			file, e.Member.Node, message.Quote(e.Cluster))
	}
	return nil
}

func (c evidenceResult) text() string {
	s := fmt.Sprintf("%s proves that node %s of cluster %s lied: %s\n", c.File, *c.Node, printableNote(c.Cluster), c.Description)
	if !c.Known {
		s += fmt.Sprintf("key %.16s… has not been verified as that node's key; pass --keys FILE to check it\n", c.Key)
	}
	return s
}
