// Package refusal rewords stored refusals for display.
//
// Companies and the directory store their replies for deduplication. The text of a stored refusal is therefore replicated
// state: it is part of Raft snapshots and of the checksums that replicas compare. Replicas that run different versions must
// produce the same bytes, so the text can never change. To improve its wording, add a rule to the catalog instead. A rule pairs
// the stored format string with the one to display. [Reword] recovers the arguments from the stored text, so it also works for
// replayed replies and for state that older versions wrote.
//
//	state machine ──▶ Result.Text (stored) ──▶ Result.AnswerTo ──▶ Reword ──▶ reply
//
// These texts are stored:
//
//   - a company's refusals of logged operations, unless the code is Retry, Leased, Fenced or Busy;
//   - the directory's refusals, unless the code is Retry, Stale or Busy;
//   - the errors of other packages that those refusals include. The table sources in catalog_test.go lists the functions.
//
// A new refusal needs no rule. It is listed in testdata/plain.txt, which pins it, and is displayed as it is.
//
//	REFUSAL1  Every stored text is in the catalog or in testdata/plain.txt, and neither contains any other text.
//	REFUSAL2  Arguments are copied unchanged. Text in double quotes is never taken for a part of a format, and a text that
//	    can be split into arguments in more than one way is not reworded.
//	REFUSAL3  Rewording takes linear time, and rewording a second time changes nothing.
//	REFUSAL4  A state machine never stores the result of rewording its own text.
package refusal
