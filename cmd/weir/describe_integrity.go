package main

import (
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
)

// shownFiles is the number of damaged and of repaired files that describe names.
const shownFiles = 3

// integrityRows returns table rows with the results of the checkpoint's verification.
func integrityRows(v *api.Integrity) [][]string {
	if v == nil {
		return nil
	}
	text := "not yet"
	if v.ProvedAt != nil {
		text = formatTime(*v.ProvedAt) + " UTC, "
		if v.Checkpoint != 0 {
			text += fmt.Sprintf("checkpoint %d, ", v.Checkpoint)
		}
		text += config.FormatSize(v.Bytes) + " read"
	}
	if v.FilesLeft > 0 {
		text += fmt.Sprintf("; verifying, files left: %d", v.FilesLeft)
	}
	rows := [][]string{{"checkpoint verified", text}}
	if v.Problem != "" {
		rows = append(rows, []string{"can't verify", v.Problem})
	}
	for _, d := range v.Damaged[:min(len(v.Damaged), shownFiles)] {
		rows = append(rows, []string{"damaged", fmt.Sprintf("%s UTC, %s: %s", formatTime(d.FoundAt), d.Path, d.Problem)})
	}
	if v.Alert != "" {
		rows = append(rows, []string{"ALERT", v.Alert})
	}
	for _, d := range v.Repaired[:min(len(v.Repaired), shownFiles)] {
		how := "put back"
		if d.RepairedBy != 0 {
			how = fmt.Sprintf("by checkpoint %d", d.RepairedBy)
		}
		rows = append(rows, []string{
			"repaired", fmt.Sprintf("%s UTC, %s, %s: %s", formatTime(*d.RepairedAt), how, d.Path, d.Problem),
		})
	}
	return rows
}
