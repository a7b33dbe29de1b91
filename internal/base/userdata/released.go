package userdata

import (
	"regexp"
	"slices"
	"strings"
)

// releasedMessage is a message with users' data that releases without marks have made.
type releasedMessage struct {
	literal string         // a part of every match, which is found much faster
	pattern *regexp.Regexp // its first group is the data
}

// message returns the message that has the text literal, and then matches the pattern rest.
func message(literal, rest string) releasedMessage {
	return releasedMessage{literal, regexp.MustCompile(regexp.QuoteMeta(literal) + rest)}
}

// released lists what the workers of those releases still send, and what their JobManagers have
// persisted. The data mostly extends to the end of the line, because nothing tells where it ends. In
// a log, quotes have a backslash. Do not add new messages here: mark them with Of.
var released = []releasedMessage{
	message(", at key ", `(.*?)(?: \(key group \d+\)|$)`),
	message(": it gave key ", `(.*?)(?: to a record that was sent here|$)`),
	message(": record of key ", `(.*?)(?: belongs to key group|$)`),
	message(`", key `, `([0-9a-f]+)(?::| from the cold tier)`),
	// Files and formats.
	message("read file ", `.*?, line \d+(?: after byte \d+)?, (\\*".*)`),
	message("read file ", `.*?: .*?(?: holds|its columns are) (.*)`),
	message(", line ", `(\\*".*)`),
	message("it is not read as CSV: ", `(?:column [^:]*: |csvutil: )(.*)`),
	message("it is not read as CSV: ", `(\\*".*)`),
	message("the line that ends at byte ", `\d+ \((.*)\) is not in the encoding`),
	message("write files: ", `(\\*".*) can't be a folder`),
	message("write a row as CSV: ", `(.*)`),
	message(" bytes of JSON as ", `[^:]*: (.*)`),
	message(" bytes of Avro as ", `[^:]*: (.*)`),
	message(" as JSON: ", `(.*)`),
	message(" as Avro: ", `(.*)`),
	// Kafka and RabbitMQ.
	message(", partition ", `\d+, offset \d+: (.*)`),
	message(", message ", `(\\*".*)`),
	message(", routing key ", `(\\*".*)`),
	// Tables.
	message(", after key ", `(.*?)(?:: |$)`),
	message(": row with ", `[^=]* = (.*)`),
	message(": row ", `\d+ of \d+ \((.*)`),
	message("the table refuses a row", `.*? batch=\S+ error=(.*)`),
	message("the table refuses a row", `.*?,"error":(.*)`),
	message("write to table ", `[^:]*: column [^:]*: (.*?)(?:; no checkpoint contains the record|$)`),
	message("look up key ", `(.*) in table `),
	message(" rows for key ", `(.*); use All`),
}

func mayBeReleased(text string) bool {
	return slices.ContainsFunc(released, func(m releasedMessage) bool { return strings.Contains(text, m.literal) })
}

// omitReleased omits the data of released messages in the part of a line before its first mark. Of a
// message that has marks, the patterns find at most a few words there.
func omitReleased(line string) string {
	head, _, _ := strings.Cut(line, begin)
	tail := line[len(head):]
	for _, m := range released {
		if !strings.Contains(head, m.literal) {
			continue
		}
		for _, at := range slices.Backward(m.pattern.FindAllStringSubmatchIndex(head, -1)) {
			if from, to := at[2], at[3]; from < to {
				head = head[:from] + Omitted + head[to:]
			}
		}
	}
	return head + tail
}
