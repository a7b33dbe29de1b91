package metapb

// MapViewInputs replaces the uids in the ViewInputs of x.
func (x *OperatorSnapshot) MapViewInputs(mapped func(uid string) string) {
	for _, in := range x.ViewInputs {
		in.FromUid = mapped(in.FromUid)
		for _, uids := range [][]string{in.Projections, in.Transforms} {
			for i := range uids {
				uids[i] = mapped(uids[i])
			}
		}
	}
}
