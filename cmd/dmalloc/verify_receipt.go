package main

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// Each company records its changes in an append-only log, which is a Merkle tree with one leaf for each operation. Nodes sign the
// tree's size and root hash. A receipt has one leaf, such a signed root, and the hashes that prove that the leaf is in the tree.

// receiptResult is the JSON result of verifying a receipt.
type receiptResult struct {
	File        string                 `json:"file"`
	OK          bool                   `json:"ok"`
	Description string                 `json:"what,omitempty"`
	Operation   string                 `json:"operation,omitempty"`
	Address     string                 `json:"address,omitempty"`
	Size        uint64                 `json:"size"`
	SHA256      string                 `json:"sha256,omitempty"`
	Answer      string                 `json:"answer,omitempty"`
	Result      uint64                 `json:"result"`
	Client      string                 `json:"client,omitempty"`
	Number      uint64                 `json:"number"` // the client's sequence number for the request
	Entry       uint64                 `json:"entry"`  // the operation's entry in the Raft log
	Leaf        int64                  `json:"leaf"`   // the index of the operation's leaf in the tree
	Tree        int64                  `json:"tree"`   // number of leaves in the signed tree
	Root        string                 `json:"root,omitempty"`
	Company     uint32                 `json:"company"`
	Origin      string                 `json:"origin,omitempty"` // names the log: its cluster, company and generation
	Cluster     string                 `json:"cluster,omitempty"`
	Nodes       []message.NodeID       `json:"signed_by,omitempty"`
	Needed      int                    `json:"majority,omitempty"`
	Listed      int                    `json:"listed_nodes,omitempty"`   // in the key file; any Needed of them can sign a receipt
	Seen        []translog.Cosignature `json:"seen,omitempty"`           // the witnesses that have also signed the root
	Data        string                 `json:"data,omitempty"`           // the file that the data was compared with
	Unproved    int64                  `json:"unproved_bytes,omitempty"` // of that file, which the receipt does not cover
	Error       *jsonError             `json:"error,omitempty"`
}

// isReceipt distinguishes a receipt, in any supported text encoding, from a snapshot by its first bytes. A receipt starts with the
// name of its format, which is specified at c2sp.org.
func isReceipt(begin []byte) bool {
	line, err := text.Decode(begin[:len(begin)&^1]) // round the length down to an even number, which UTF-16 needs
	return err == nil && strings.HasPrefix(strings.TrimSpace(string(line)), "c2sp.org/")
}

// maxReceiptSize exceeds the size of any valid receipt. A longer file is rejected without being read to its end.
const maxReceiptSize = 1 << 20

// verifyReceipt verifies a receipt against a key file. If dataFile is set, it also checks that the operation wrote that file's data.
func verifyReceipt(r io.Reader, name, keyFile, dataFile string) (p receiptResult, _ *translog.Receipt, err error) {
	p.File = name
	if keyFile == "" {
		return p, nil, usage("%s is a receipt, so --keys FILE is required; run `keys FILE` in the shell to write the cluster's key file", name)
	}
	keys, err := readKeys(keyFile)
	if err != nil {
		return p, nil, err
	}

	b, err := io.ReadAll(io.LimitReader(r, maxReceiptSize))
	if err != nil {
		return p, nil, err
	}
	proof, err := translog.ParseProof(b)
	if err != nil {
		return p, nil, err
	}
	shown, err := proof.Check(keys) // what the proof shows, now that its signatures and hashes are verified
	if err != nil {
		return p, nil, err
	}

	if dataFile != "" {
		p.Data, p.Unproved, err = matchWrittenData(shown, dataFile)
		if err != nil {
			return p, nil, err
		}
	}
	if p.Unproved > 0 { // otherwise a file with additions would pass as the one that was written
		return p, nil, message.Errorf(message.Broken,
			"the receipt is valid, but it covers only %s, and proves nothing about the other %s; pass only that part with --data",
			p.Data, plural.Count(p.Unproved, "byte"))
	}
	p.fill(shown)
	return p, shown, nil
}

// readKeys reads a cluster's key file. Its errors are usage errors.
func readKeys(file string) (*translog.Keys, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, exit{exitUsage, err}
	}
	keys, err := translog.ParseKeys(b)
	if err != nil {
		return nil, usage("%s is not a valid key file: %v", file, err)
	}
	return keys, nil
}

// fill copies what a verified receipt says into the result.
func (p *receiptResult) fill(r *translog.Receipt) {
	p.OK = true
	p.Description = r.String()
	p.Leaf = r.Index
	p.Tree = r.Size
	p.Root = r.Root.String()
	p.Origin = r.Origin.String()
	p.Cluster = r.Origin.Cluster
	p.Company = uint32(r.Origin.Company)
	p.Nodes = r.Nodes
	p.Needed = r.Needed
	p.Listed = r.Listed
	p.Seen = r.Seen

	if l := r.Leaf; l != nil { // nil if the receipt is for the start of a generation, and not for an operation
		p.Operation = l.Op.String()
		p.Address = l.Address.String()
		p.Size = l.Size
		p.SHA256 = hex.EncodeToString(l.Data[:])
		p.Answer = l.Answer.String()
		p.Result = l.Result
		p.Client = l.Client.String()
		p.Number = l.Number
		p.Entry = l.Entry
	}
}

// matchWrittenData returns which part of a file the receipt's operation wrote, and how many bytes of the file the receipt does not cover.
//
// A file larger than message.MaxData (1 MiB) is written in several operations, and the receipt covers only one of them. The receipt
// has the SHA-256 of that operation's data (Leaf.Data), so this function looks for the hash at each multiple of MaxData.
func matchWrittenData(r *translog.Receipt, file string) (part string, unproved int64, err error) {
	if r.Leaf == nil || r.Leaf.Op != message.WRITE {
		return "", 0, message.Errorf(message.InvalidArgument, "--data requires a receipt for a write, but this receipt is for: %s", r)
	}
	f, err := os.Open(file)
	if err != nil {
		return "", 0, exit{exitUsage, err}
	}
	defer f.Close()

	piece := make([]byte, min(r.Leaf.Size, message.MaxData))
	for at := int64(0); ; at += message.MaxData {
		n, err := io.ReadFull(io.NewSectionReader(f, at, message.MaxData), piece)
		atEnd := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !atEnd {
			return "", 0, exit{exitUsage, err}
		}
		if sha256.Sum256(piece[:n]) == r.Leaf.Data {
			info, err := f.Stat()
			if err == nil && info.Size() != int64(n) {
				return fmt.Sprintf("%s, bytes %d to %d", file, at, at+int64(n)-1), info.Size() - int64(n), nil
			}
			return file, 0, err
		}
		if atEnd || n == 0 {
			return "", 0, message.Errorf(message.Broken,
				"the receipt is valid, but its data does not match %s: the write was %s with SHA-256 %x",
				file, message.SizeText(r.Leaf.Size), r.Leaf.Data[:])
		}
	}
}

// text describes what the receipt proves, and who signed it.
func (p receiptResult) text(r *translog.Receipt) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s is valid: %s\n", p.File, p.Description)
	if r.Leaf != nil && r.Leaf.Op == message.WRITE {
		fmt.Fprintf(&b, "the data has SHA-256 %s", p.SHA256)
		if p.Data != "" {
			fmt.Fprintf(&b, ", which matches %s", p.Data)
		}
		fmt.Fprintln(&b)
	}

	fmt.Fprintf(&b, "cluster %s; the key file lists %s, and any %d of them can sign a valid receipt, even if they do not own the company\n",
		p.Cluster, plural.Count(p.Listed, "node"), p.Needed)
	for _, s := range p.Seen {
		fmt.Fprintf(&b, "cosigned by witness %s on %s\n", s.Witness, s.At.Format("2006-01-02 15:04:05 MST"))
	}
	return b.String()
}
