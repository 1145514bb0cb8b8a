// # 23. Names
//
// A name, such as "config", lets any client find an allocation. It must be unique in the cluster, so the directory (company 0)
// records it. It must also vanish at the instant at which its allocation is freed, which only the allocation's company can
// ensure. Both therefore store it. docs/design/names.md explains the design.
//
//   - The company stores the name with the allocation, together with a tag: a number that identifies this use of the name, and
//     that the company never reuses.
//   - The directory has the index, which has an entry for each name: the name, the address and the tag. A message encodes a list
//     of entries with AppendName.
//   - A tag is pending until the directory has accepted its entry, and is then live. It ends in the log entry that frees the
//     allocation or removes the name, or when the directory refuses the name.
//   - An entry counts only while its tag is live. The entry of an ended tag stays in the index until it is purged.
//
// An entry that data format 5 has stored has no tag, and always counts. Directory.Names lists at most MaxListedNames entries of the index, and
// Directory.MoreNames says that there are others.
//
// To look up a name, a client reads its entry with NAMES, and then asks the company of the entry's address with TAGS whether the
// tag is live. If it has the entry from an earlier lookup, and TAGS confirms that entry, it need not send NAMES.
//
//	NAMES  data, value             to company 0. The reply's data has at most value entries, from the name in data on. Token is the sum
//	                               of the companies' generations. Length 1 means that entries may be missing, so ask again
//	TAGS   company, data, value 0  TagsState. Data is a list of entries. The reply's data has one byte for each: 0 the tag has ended,
//	                               1 it is live, 2 or 3 it is undecided, so ask again. If the generation in the reply's index is not
//	                               the one that the directory has for the company, start again
//	TAGS   company, data, value 1  TagsNames. The reply's data has the live entries of the addresses in data
//
// After a lookup, the allocation may be freed and its address reused. A request can guard against that with a
// name check (NameCheck), which has the address, the tag, the name, and in seen the index of the reply to TAGS. If the tag of any
// check has ended, the reply is NotAllocated, and nothing was done.
//
//   - The reply to a TAGS about a single live tag has the allocation's size in size, and in txn its transaction if it spans
//     companies. The client adds the check to each request for those addresses that it sends to the allocation's home company.
//   - READ, WRITE, CAS, ADD, DUMP, LEASE, MAP, BATCH, GATHER, CHANGE, PREPARE and LOOK accept checks.
//   - Before it serves a client's RELEASE, a lease holder has the company confirm its checks. Older nodes ignore them.
//   - A lease holder uses its cache for such a request only if the lease's token is at most seen. The lease is then older than the
//     lookup, and freeing the allocation would have ended it.
//   - A request with PartOf goes to a company that does not know the name, so it has no check. Instead, its txn must be the one
//     that TAGS returned.
//
// From format 10 on, a check can have an empty name. The number in the place of the tag is then the serial of a Handle, and the
// extent that starts at the address must have that serial. FREE and NAME (NameSet) accept such checks too, and a FREE whose check
// fails is answered with AlreadyFree. The client leaves seen 0; a lease holder has the company confirm the serial once for each lease.
// The replies that describe an allocation have its serial:
//
//	MALLOC, RESERVE, COMMIT, TAKE, DUMP  in value
//	OUTCOME                              in length
//	BATCH of MALLOC, RUN                 in token; all blocks of the request share it
//
// A client creates or removes a name with a single request:
//
//	MALLOC, COMMIT  data, epoch  data is the name of the new allocation, and epoch that of the client's directory. The request
//	                             needs a client and a seq. The final reply has the tag in token, also if the directory refused the
//	                             name; nothing is allocated then
//	NAME      data, value, size  to company 0. Data is a Name (JSON) without a tag. Value 0 (NameSet) gives the name to the allocation
//	                             that starts at the address; unless size is 1 (KnowsIndex), it is refused when Directory.Names is
//	                             full. Value 1 (NameRemove) removes the name, if it has that address or the address is 0
//
// The rest of this section concerns only nodes. A leader carries out such a request in several steps: TAG changes a company's
// tags, NAME changes the index, and value selects the step. For example, a client allocates a block named config in company 2,
// and frees it later:
//
//	client ──▶ company 2  MALLOC "config"   allocates the block at address A, with the pending tag 7
//	leader ──▶ directory  NAME, NameClaim   adds the entry (config, A, 7), unless the name is taken
//	leader ──▶ company 2  TAG, TagDecide    makes tag 7 live; the client now gets the reply to its MALLOC
//	client ──▶ company 2  FREE A            frees the block and ends tag 7, so the entry no longer counts
//	leader ──▶ directory  NAME, NameSync    purges the entry
//	leader ──▶ company 2  TAG, TagForget    forgets the ended tag
//
// Naming an existing allocation begins with TagIssue instead of MALLOC. Removing a name takes NameSelect, TagEnd and NamePurge.
// An entry from format 5 is adopted, which gives it a tag, with TagAdopt, NameAdopt and TagDecide. After a restore or a
// recovery, NameLoad puts a company's names into the index again. The steps are:
//
//	TAG   address, data, value 0                 TagIssue: issues a pending tag for the name in data
//	TAG   address, value 1, token, status, text  TagDecide: decides on the pending tag in token. Status 0 confirms it. Any other
//	                                             status rejects it, and becomes the reply to the request that issued it
//	TAG   address, data, value 2                 TagAdopt: issues a pending tag for an entry from format 5
//	TAG   address, value 3, token                TagEnd: ends the live tag in token
//	TAG   address, data, value 4                 TagForget: forgets the ended tags in data, whose entries have been purged
//	NAME  data, value 2                          NamePurge: removes exactly this entry, because its tag has ended
//	NAME  data, value 3                          NameAdopt: adds the tag to an entry from format 5
//	NAME  data, value 4                          NameClaim: adds the entry of a pending tag. If the reply is Taken, its data may
//	                                             have the entry that is in the way
//	NAME  data, value 5                          NameSelect: the reply's data has the entry of the name, and its value the company's
//	                                             generation. An entry from format 5 is removed instead
//	NAME  data, value 6                          NameSync: removes the entries of a NameReport (JSON). It also stores the report's
//	                                             TagFence, so that a delayed NameClaim cannot bring one of them back
//	NAME  data, value 7                          NameLoad: adds the entries of a NameReport, while the company is Unindexed. The
//	                                             reply's data has those whose names are taken
//
// TagIssue, TagEnd and NameSelect have the client and seq of the request that they serve, so that a retry of that request is
// deduplicated. All steps except TagIssue, TagAdopt and NameSelect have the generation of the company in length. They are refused
// as Stale in any other generation, so they have no effect after a restore or a recovery.
//
// While a tag is pending, the company replies Retry to the MALLOC, COMMIT, OUTCOME or TAG that waits for it.
package message
