package restore

import "github.com/weirstream/weir/proto/metapb"

// Disposable reports whether st is dropped without the user's consent if the program does not
// declare it. A connector can therefore add bookkeeping, and its job can still go back to a program
// of an earlier release. The two lists that released connectors have keep needing consent.
func Disposable(st *metapb.OperatorState) bool {
	return st.GetMark() == metapb.OperatorState_MARK_BOOKKEEPING && st.Name != "taken" && st.Name != "partitions"
}

// NeedsRestore reports whether st has entries that are not Disposable.
func NeedsRestore(st *metapb.OperatorState) bool {
	return len(st.GetEntries()) > 0 && !Disposable(st)
}
