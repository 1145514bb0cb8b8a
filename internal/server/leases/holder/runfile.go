package holder

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/leases/prealloc"
	"dmalloc/message"
)

// runFile records how many blocks of each run a process has handed out, for the node's next process. It is never synced,
// so it survives a crash of the process but not a power failure, which a changed boot ID reveals.
//
// Its layout, by byte offset, is:
//
//	0    "DMRUNS1\n", session, boot ID (40 bytes, zero-padded), CRC-32C of these in 8 bytes
//	64   one byte per company, by ID: 1 if it was asked for a run
//	256  one slot per run: number, company, blocks handed out, CRC-32C of these and the session; zeros if unused
//
// The file is created at its full size, so a full disk cannot fail a later write.
type runFile struct {
	f       *os.File
	session uint64
}

const (
	runFilePrefix   = "runs-"
	runMagic        = "DMRUNS1\n"
	bootIDOffset    = 16
	headerCRCOffset = 56
	companiesOffset = 64
	slotsOffset     = 256
	slotBytes       = 32
	runFileBytes    = slotsOffset + prealloc.MaxRuns*slotBytes
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func runFilePath(dir string, session uint64) string {
	return filepath.Join(dir, runFilePrefix+strconv.FormatUint(session, 16))
}

// createRunFile creates the file of a session.
func createRunFile(dir string, session uint64, boot string) (*runFile, error) {
	b := make([]byte, runFileBytes)
	copy(b, runMagic)
	binary.LittleEndian.PutUint64(b[8:], session)
	copy(b[bootIDOffset:headerCRCOffset], boot)
	binary.LittleEndian.PutUint32(b[headerCRCOffset:], crc32.Checksum(b[:headerCRCOffset], castagnoli))

	f, err := os.OpenFile(runFilePath(dir, session), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the preallocation record: %w", err)
	}
	if _, err := f.WriteAt(b, 0); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("create the preallocation record: %w", err)
	}
	return &runFile{f, session}, nil
}

// recordCompany notes that a company is asked for a run.
func (x *runFile) recordCompany(id message.CompanyID) error {
	_, err := x.f.WriteAt([]byte{1}, companiesOffset+int64(id))
	return err
}

// recordHanded notes how many blocks of a run are handed out.
func (x *runFile) recordHanded(o prealloc.Out) error {
	var b [slotBytes]byte
	encodeSlot(b[:], x.session, prealloc.Row{Company: o.Company, Number: o.Number, Handed: o.Handed})
	_, err := x.f.WriteAt(b[:], slotsOffset+int64(o.Slot)*slotBytes)
	return err
}

// encodeSlot writes the slot for r into b: the number in 8 bytes, the company and the count in 4 each, 8 zeros, and the checksum.
// The checksum is computed with the session in place of the zeros, so a slot is valid only in the file of its own session.
func encodeSlot(b []byte, session uint64, r prealloc.Row) {
	binary.LittleEndian.PutUint64(b, r.Number)
	binary.LittleEndian.PutUint32(b[8:], uint32(r.Company))
	binary.LittleEndian.PutUint32(b[12:], uint32(r.Handed))
	binary.LittleEndian.PutUint64(b[16:], session) // only for the checksum
	binary.LittleEndian.PutUint32(b[24:], crc32.Checksum(b[:24], castagnoli))
	clear(b[16:24])
}

func (x *runFile) close() { _ = x.f.Close() }

// sessionRecord is the decoded content of a run file.
type sessionRecord struct {
	session   uint64
	companies []message.CompanyID
	rows      []prealloc.Row
}

var errCorruptRunFile = errors.New("the file is corrupt")

// decodeRunFile decodes a run file. After an error, no part of the result can be trusted.
func decodeRunFile(b []byte, boot string) (x sessionRecord, err error) {
	if len(b) != runFileBytes || string(b[:8]) != runMagic {
		return x, errCorruptRunFile
	}
	headerCRC := crc32.Checksum(b[:headerCRCOffset], castagnoli)
	if binary.LittleEndian.Uint64(b[headerCRCOffset:]) != uint64(headerCRC) {
		return x, errCorruptRunFile
	}
	fileBoot := strings.TrimRight(string(b[bootIDOffset:headerCRCOffset]), "\x00")
	if boot == "" || fileBoot != boot { // without a boot ID, a reboot cannot be ruled out
		return x, errors.New("the machine has rebooted since the file was written")
	}
	x.session = binary.LittleEndian.Uint64(b[8:])

	// Read the companies that were asked for a run.
	asked := map[message.CompanyID]bool{}
	for id := range message.CompanyID(slotsOffset - companiesOffset) {
		switch b[companiesOffset+int(id)] {
		case 0:
		case 1:
			if id == 0 || id > message.MaxCompany {
				return x, errCorruptRunFile
			}
			asked[id] = true
			x.companies = append(x.companies, id)
		default:
			return x, errCorruptRunFile
		}
	}

	// Read the slots that are in use.
	var zero, again [slotBytes]byte
	for at := slotsOffset; at < runFileBytes; at += slotBytes {
		slot := b[at : at+slotBytes]
		if string(slot) == string(zero[:]) {
			continue
		}
		r := prealloc.Row{
			Number:  binary.LittleEndian.Uint64(slot),
			Company: message.CompanyID(binary.LittleEndian.Uint32(slot[8:])),
			Handed:  uint64(binary.LittleEndian.Uint32(slot[12:])),
		}

		// Encoding the row again verifies the checksum and the padding.
		clear(again[:])
		encodeSlot(again[:], x.session, r)
		if string(slot) != string(again[:]) || !asked[r.Company] || r.Handed > message.MaxRun {
			return x, errCorruptRunFile
		}
		x.rows = append(x.rows, r)
	}
	return x, nil
}

// listRunFiles returns the sessions older than before that have a file, oldest first.
func listRunFiles(dir string, before uint64) (sessions []uint64) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), runFilePrefix)
		if s, err := strconv.ParseUint(digits, 16, 64); ok && err == nil && s < before {
			sessions = append(sessions, s)
		}
	}
	slices.Sort(sessions)
	return sessions
}

// readRunFile reads the file of a session.
func readRunFile(dir string, session uint64, boot string) (sessionRecord, error) {
	b, err := os.ReadFile(runFilePath(dir, session))
	if err != nil {
		return sessionRecord{}, err
	}
	x, err := decodeRunFile(b, boot)
	if err == nil && x.session != session {
		err = errCorruptRunFile
	}
	return x, err
}

// removeRunFile removes the file of a session. If that fails, the session is settled again later, which is harmless.
func removeRunFile(dir string, session uint64) error {
	err := os.Remove(runFilePath(dir, session))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// TruncateRunFiles empties the run files in a node's directory, to simulate a power failure. Run files are never synced,
// and after a real failure the new boot ID makes them unreadable. Emptying them has the same effect.
func TruncateRunFiles(dir string) error {
	for _, session := range listRunFiles(dir, math.MaxUint64) {
		if err := os.Truncate(runFilePath(dir, session), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
