package client

// Deprecated: Use [DocumentRolledBack].
const DocumentFell = DocumentRolledBack

// Deprecated: Use [CreatedSnapshot].
type Snapped = CreatedSnapshot
