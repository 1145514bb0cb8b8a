// Package lesson parses docs/lessons.md into the lessons and steps that the shell's command `lesson` plays. It is pure.
//
// The page is an ordinary page of the manual. These parts of it have a meaning here:
//
//	## 3. Title               begins a lesson; the numbers count from 1
//	```console                commands after their prompts, each with typical output; before the first lesson, the common setup
//	A>>> statement            in such a block, what the student types in terminal A; the next command begins a new step
//	**Predict:** question     a paragraph that ends its step, so that the answer is on another screen
//	<!-- step -->             ends a step
//	<!-- expect: TEXT -->     after a block: the output of its last command must contain TEXT, in which … stands for any text
//	<!-- await: TEXT -->      the same, for a command that is repeated until its output contains TEXT
//	<!-- omit: A | B -->      the shell hides the lines of that output that contain A or B, so that the step fits one screen
//	<!-- scratch: FILE -->    after a block: its commands use a file, which the shell keeps out of the user's directory
//
// The text after a command may rely only on what an expect or await has checked. Terms, indexes and the winners of timed elections
// differ from run to run, so it names none of them.
//
// Next: package lessons in repl, which runs the steps.
package lesson
