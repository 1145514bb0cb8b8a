// Package refusal rewords, for display, the refusals whose stored texts must never change.
//
// Companies and the directory store their replies for deduplication. Up to data format 9, the text of a stored refusal is replicated
// state. From format 10 on it is not (COMPANY7, DIRECTORY25). But an operation is refused by the same code in every format, so a text
// that an older entry can produce must keep its bytes, for three reasons:
//
//  1. A cluster has format 9 during a rolling upgrade. The owners that run the previous release put the old texts into their
//     checksums and heap snapshots. With another wording, `verify` would report a difference, and the owners would write different
//     trees for one snapshot.
//  2. An owner that replays an old SNAP entry must write the tree that the other owners wrote, and that tree has the texts.
//  3. In old entries, the directory evicts replies by the lengths of their texts. With other lengths, a replay would evict other
//     replies, and would then refuse or repeat a request whose duplicate had been answered.
//
// TestOwnersWithDifferentTexts in package company shows the first two, and TestEvictionByTheLengthOfATextEndsWithFormat9 in package
// directory shows the third. The first reason ends with the next release, whose rolling upgrades start from format 10. The others
// hold for as long as logs of format 9 or older are replayed. The package can go when that is no longer promised.
//
// To improve the wording of such a text, add a rule to the catalog. A rule pairs the stored format string with the one to display.
// [Reword] recovers the arguments from the stored text, so it also works for replayed replies and for state that older versions wrote.
//
//	state machine ──▶ Result.Text (stored) ──▶ Result.AnswerTo ──▶ Reword ──▶ reply
//
// These texts are stored:
//
//   - a company's refusals of logged operations, unless the code is Retry, Leased, Fenced or Busy;
//   - the directory's refusals, unless the code is Retry, Stale or Busy;
//   - the errors of other packages that those refusals include. The table sources in catalog_test.go lists the functions.
//
// The set of pinned texts is closed. A new refusal needs a rule of format 10 or later, so it needs no pin, and is corrected where it
// arises. End the line on which its text begins with the comment "// REFUSAL5", which exempts it from the test of REFUSAL1.
//
//	REFUSAL1  Every text that format 9 or an older one can store is in the catalog or, if it is displayed as it is, in
//	    testdata/plain.txt. Neither contains any other text.
//	REFUSAL2  Arguments are copied unchanged. Text in double quotes is never taken for a part of a format, and a text that
//	    can be split into arguments in more than one way is not reworded.
//	REFUSAL3  Rewording takes linear time, and rewording a second time changes nothing.
//	REFUSAL4  A state machine never stores the result of rewording its own text.
//	REFUSAL5  A text that only format 10 or a later one can store is not pinned, and may change freely.
package refusal
