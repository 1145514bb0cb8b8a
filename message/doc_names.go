// # 23. Names
//
// In format 5, Directory.Names has all names, and a client reads them with DIRECTORY value 1. From format 6 on, a company stores the
// names of its allocations, and the directory has an index of all names that makes them unique. Each entry of the index has a tag:
// a number with which the company identifies that use of the name. A company never reuses a tag, and ends it in the log entry that
// frees the allocation or removes the name. An entry counts only while its tag is live. An entry without a tag is from format 5, and
// always counts. Directory.Names lists at most MaxListedNames of the entries, and Directory.MoreNames says that there are others.
//
// A client resolves a name with NAMES and then TAGS. It may skip NAMES if TAGS confirms the entry of an earlier lookup. Lists of entries
// are encoded by AppendName.
//
//	NAMES  data, value             to company 0. The reply's data has at most value entries, from the name in data on. Token is the sum
//	                               of the companies' generations. Length 1 means that entries may be missing, so ask again
//	TAGS   company, data, value 0  data is a list of entries. The reply's data has one byte for each: 0 the tag has ended, 1 it is
//	                               live, 2 or 3 it is undecided, so ask again. If the generation in the reply's index is not the one
//	                               that the directory has for the company, start again
//	TAGS   company, data, value 1  the reply's data has the live entries of the addresses in data
//
// From format 9 on, a request can depend on a name. The reply to a TAGS about a single live tag has the allocation's size in size,
// and in txn its transaction if it spans companies. For each request to those addresses, the client sends a name check to the
// allocation's home company: the address, the tag, the name, and in seen the index of the reply to TAGS. READ, WRITE, CAS, ADD, DUMP,
// LEASE, MAP, BATCH, GATHER, CHANGE, PREPARE and LOOK accept checks. If one of the tags has ended, the reply is NotAllocated, and
// nothing was done. A lease holder uses its cache for such a request only if the lease's token is at most seen. A request with
// PartOf has no check; instead, its txn must be the one that TAGS returned.
//
// A client changes names with these requests:
//
//	MALLOC, COMMIT  data, epoch  data is the name of the new allocation, and epoch that of the client's directory. The request
//	                             needs a client and a seq. The final reply has the tag in token, also if the directory refused the
//	                             name; nothing is allocated then. Success without a token means that the cluster has format 5 and
//	                             has ignored the name
//	NAME      data, value, size  to company 0. Data is a Name (JSON) without a tag. Value 0 gives the name to the allocation that starts
//	                             at the address; unless size is 1, it is refused when Directory.Names is full. Value 1 removes the
//	                             name, if it has that address or the address is 0
//
// Leaders send the remaining steps. TAG with value 0 or 3 and NAME with value 5 have the client and seq of the request that they serve.
// All steps except TAG 0, TAG 2 and NAME 5 have the generation of the company in length, and are refused as Stale in any other.
//
//	TAG   address, data, value 0                 issues a pending tag for the name in data
//	TAG   address, value 1, token, status, text  decides on the pending tag. Status 0 confirms it. Any other status rejects it, and
//	                                             becomes the reply to the request that issued it
//	TAG   address, data, value 2                 like value 0, for an entry from format 5
//	TAG   address, value 3, token                ends a live tag
//	TAG   address, data, value 4                 forgets the ended tags in the list, whose entries have been purged
//	NAME  data, value 2                          removes exactly this entry, because its tag has ended
//	NAME  data, value 3                          adds the tag to an entry from format 5
//	NAME  data, value 4                          adds the entry of a pending tag. With Taken, the reply's data may have the other entry
//	NAME  data, value 5                          the reply's data has the entry of the name, and its value the company's generation. An
//	                                             entry from format 5 is removed instead
//	NAME  data, value 6                          removes the entries of a NameReport (JSON), and stores its fence
//	NAME  data, value 7                          adds the entries of a NameReport, while the company is Unindexed. The reply's data has
//	                                             those whose names are taken
//
// While a tag is pending, its MALLOC, COMMIT, OUTCOME or TAG gets the reply Retry.
package message
