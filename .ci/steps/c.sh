# Checks the formatting of the C libraries, and compiles them with the system's compiler and with clang, with warnings as errors.
# Only clang can warn of the comma operator, which hides a second effect in a statement.
internal/preload/format.sh --check
for compiler in cc 'clang -Wcomma'; do
	(cd internal/preload/c && $compiler @flags -Wall -Wextra -Werror -shared -o "$work/library.so" ./*.c)
	if [ "$(uname -m)" = x86_64 ]; then
		(cd internal/preload/threads && $compiler @../c/flags @flags -Wall -Wextra -Werror -shared -o "$work/threads.so" ./*.c)
	fi
done
