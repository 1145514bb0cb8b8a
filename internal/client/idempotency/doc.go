// Package idempotency implements idempotency keys for requests that consist of several messages.
//
// Companies and the directory deduplicate single messages by client ID and request number. A keyed request consists of several
// messages and lookups, so a retry gets the first outcome only if it takes the same path. Three rules ensure that:
//
//   - What a request looks up before its commit point (a name, a table, a snapshot ID) is pinned: the directory stores the
//     first result under the key, and retries use that one ([Pin]). The directory refuses them once the company
//     that a pinned address or table uses has been restored or recovered. A request may carry its tables instead (package basis).
//   - After a remembered refusal, only the refusal decides whether another message is sent. A fresh read never does.
//   - Steps that must run again in each attempt, such as holding companies for a snapshot, are sent without the key (rpc.Client.Unkeyed).
//
// [Decide] runs a change whose commit point is one message to the directory. [StoreResult] keeps the result of any other change that
// a retry could not reproduce. Package rpc derives the client IDs of the steps from their labels, which must therefore not change.
//
// # Terms
//
//   - A request is keyed if it has an idempotency key. An attempt is one execution of it: the first one or a retry, perhaps in
//     another process. Attempts may overlap.
//   - A step is a part of a request that has its own client ID, and a label is the name of a step.
//   - To pin a result is to store it in the directory with a RECORD message. The directory deduplicates that message like any
//     other, so it answers all attempts with what the first one stored.
//   - The commit point is the one message that makes a change take effect.
//   - An error is final if repeating the request would give the same error ([IsFinal]).
package idempotency
