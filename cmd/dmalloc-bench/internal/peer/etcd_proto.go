package peer

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file has the parts of etcd's rpc.proto and kv.proto that the benchmarks use. The messages have few fields, so this package
// encodes them by hand. The official client would add forty modules for a few calls, and do more work per call.

// gRPC methods.
const (
	etcdPut    = "/etcdserverpb.KV/Put"
	etcdRange  = "/etcdserverpb.KV/Range"
	etcdDelete = "/etcdserverpb.KV/DeleteRange"
	etcdTxn    = "/etcdserverpb.KV/Txn"
	etcdGrant  = "/etcdserverpb.Lease/LeaseGrant"
	etcdRevoke = "/etcdserverpb.Lease/LeaseRevoke"
	etcdStatus = "/etcdserverpb.Maintenance/Status"
	etcdWatch  = "/etcdserverpb.Watch/Watch"
)

// Field numbers, grouped by message.
const (
	// Every response, and its ResponseHeader.
	responseHeader = 1
	headerMemberID = 2
	headerRevision = 3

	// KeyValue.
	kvKey            = 1
	kvCreateRevision = 2
	kvModRevision    = 3
	kvValue          = 5

	// PutRequest.
	putKey   = 1
	putValue = 2
	putLease = 3

	// RangeRequest. DeleteRangeRequest has the same first two fields.
	rangeKey               = 1
	rangeEnd               = 2
	rangeLimit             = 3
	rangeSortOrder         = 5
	rangeSortTarget        = 6
	rangeMaxCreateRevision = 13

	// RangeResponse.
	rangeKVs = 2

	// Compare. The default comparison is equality.
	compareTarget         = 2
	compareKey            = 3
	compareCreateRevision = 5
	compareModRevision    = 6

	// TxnRequest.
	txnCompare = 1
	txnSuccess = 2

	// TxnResponse.
	txnSucceeded = 2
	txnResponses = 3

	// RequestOp and ResponseOp.
	opRange = 1
	opPut   = 2

	// WatchRequest, and its WatchCreateRequest.
	watchCreateRequest = 1
	watchKey           = 1
	watchStartRevision = 3

	// WatchResponse, and each of its Events.
	watchCreated = 3
	watchEvents  = 11
	eventType    = 1
	eventKV      = 2

	// LeaseGrantRequest, LeaseGrantResponse and LeaseRevokeRequest.
	grantTTL  = 1
	grantedID = 2
	revokeID  = 1

	// StatusResponse.
	statusLeader = 4
)

// Values of enumerations.
const (
	etcdAscending           = 1 // rangeSortOrder
	etcdDescending          = 2 // rangeSortOrder
	etcdSortByCreation      = 2 // rangeSortTarget
	etcdCompareCreation     = 1 // compareTarget
	etcdCompareModification = 2 // compareTarget
	etcdDeleteEvent         = 1 // eventType
)

// asBytes is a gRPC codec that passes encoded messages through unchanged.
type asBytes struct{}

func (asBytes) Name() string { return "proto" }

func (asBytes) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }

func (asBytes) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = append([]byte(nil), data...)
	return nil
}

// appendBytes appends a field that holds bytes, or a nested message, to a protobuf message.
func appendBytes(b []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), value)
}

// appendVarint appends an integer field to a protobuf message.
func appendVarint(b []byte, number protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), value)
}

// fieldValue is the value of a protobuf field. Its wire type determines which member is set.
type fieldValue struct {
	bytes  []byte
	number uint64
}

// fields returns the values of the fields with the given number in a protobuf message. It stops at a malformed field.
func fields(b []byte, want protowire.Number) iter.Seq[fieldValue] {
	return func(yield func(fieldValue) bool) {
		for rest := b; len(rest) > 0; {
			number, _, n := protowire.ConsumeField(rest)
			if n < 0 {
				return
			}
			if number == want && !yield(valueOf(rest[:n])) {
				return
			}
			rest = rest[n:]
		}
	}
}

// valueOf decodes one field, which starts with its tag.
func valueOf(field []byte) (v fieldValue) {
	_, wireType, tagLength := protowire.ConsumeTag(field)
	switch wireType {
	case protowire.BytesType:
		v.bytes, _ = protowire.ConsumeBytes(field[tagLength:])
	case protowire.VarintType:
		v.number, _ = protowire.ConsumeVarint(field[tagLength:])
	}
	return v
}

// find returns the first field with the given number in a protobuf message. Further numbers select fields inside that one.
func find(b []byte, path ...protowire.Number) (fieldValue, bool) {
	for v := range fields(b, path[0]) {
		if len(path) == 1 {
			return v, true
		}
		return find(v.bytes, path[1:]...)
	}
	return fieldValue{}, false
}

// revisionOf returns the revision in the header of a response.
func revisionOf(answer []byte) uint64 {
	revision, _ := find(answer, responseHeader, headerRevision)
	return revision.number
}
