// Package lessons has the shell command `lesson`, which plays the lessons of the manual on the real cluster. Package lesson parses
// them.
//
// A step runs the same command lines that a reader of the manual would type. There is no saved state to return to, so the shell
// stages a step: it repairs the cluster, runs the common setup, and replays the earlier steps without showing them.
//
//	LESSONS1  The command changes only a cluster that was started with --learn, and frees only the block that it has allocated.
//	LESSONS2  A step runs only on the state that the step before it left. If anything has changed that state, be it the student
//	    or another client, the shell stages the step first. A lesson with tasks in other terminals is exempt.
//	LESSONS3  The text after a command is shown only if the command's real output supports the lesson's claims.
//
// Next: commands.go, then play.go for one step, stage.go for the way back, and block.go for LESSONS1.
package lessons
