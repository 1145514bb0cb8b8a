// # 23. Names
//
// The directory maps names to addresses, and makes them unique. From format 6 on, each entry also has a tag: a number with which
// the allocation's home company identifies it. A company never reuses a tag, and ends it in the log entry that frees the
// allocation. An entry counts only while its tag exists, so a client resolves a name in two steps: DIRECTORY with value 1, and then
//
//	TAGS  company, data    data is a JSON list of entries (Name). The answer's data has one byte for each: 0 the tag has ended,
//	                       1 it exists, 2 it is undecided, so ask again. If the generation in the answer's index is not the one
//	                       that the directory has for the company, read the directory again
//
// An entry without a tag is from format 5, and counts as it is. A client changes names with
//
//	MALLOC, COMMIT  data, epoch  data is the name of the new allocation, and epoch that of the client's directory. The request
//	                             needs a client and a seq. The final answer has the tag in token, also if the directory refused the
//	                             name; nothing is allocated then. Success without a token means that the cluster has format 5 and
//	                             has ignored the name
//	NAME            data, value  to company 0. Data is a Name without a tag. Value 0 gives the name to the allocation that starts at
//	                             the address. Value 1 removes the name, if it has that address or the address is 0
//
// Leaders send the remaining steps. Each NAME below has the generation of the address's company in length, and is refused as Stale
// in any other generation.
//
//	TAG   address, value 0                       the answer has the allocation's tag in token; it is issued if necessary
//	TAG   address, value 1, token, status, text  decides on the pending allocation with that tag. Status 0 confirms it. Any other
//	                                             status rejects it, and becomes the answer to its MALLOC or COMMIT
//	NAME  data, value 0, status, text            adds an entry with its tag, or logs the status with which TAG was refused
//	NAME  data, value 2                          removes exactly this entry, because its tag has ended
//	NAME  data, value 3                          adds the tag to an entry from format 5
//
// While an allocation is pending, its MALLOC, COMMIT and OUTCOME are answered with Retry.
package message
