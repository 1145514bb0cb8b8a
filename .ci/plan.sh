# What .ci/run runs. Each step is a file in .ci/steps.
#
# Two lanes run side by side. The foreground has the tests of real processes, which spend much of their time waiting. The background
# has work that never looks at the real clock, and gets only the processor time that the foreground leaves.

# The gate ends after this many seconds. That leaves it a minute of its 25 to clean up.
budget=1440

setup_foreground=(install)
setup_background=(compile)

always_foreground=(gofmt build javascript test)
always_background=(scripts c python alerts vet staticcheck crossvet)

# The deferred steps are divided into pieces. The time is that of the longest piece on two fast cores, including what it compiles.
# If a piece takes more than about four minutes, give its step more parts.
#
#     lane       step             parts seconds
defer foreground program          8     170
defer foreground long             3     150
defer foreground pytest           3     170
defer foreground scenarios        3     150
defer foreground race             4     180
defer foreground race-long        1     130
defer foreground planted          2     150
defer foreground portable         1     150
defer foreground fuzz             3     50
defer foreground packages         1     150
defer foreground bench            1     150
defer foreground vulns            1     60
defer background sequences        1     210
defer background cells            6     130
defer background race-integration 8     200
