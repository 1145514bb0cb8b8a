# Python's small objects come from malloc, too.
PYTHONMALLOC=malloc exec python3 -W ignore "${0%.sh}.py"
