package directory

// LargeTransactions describes what the formats before 8 lack.
const LargeTransactions = "transactions of more than 4096 checks and changes or 1 MiB"
