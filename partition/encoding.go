package partition

import "github.com/barnabas-mq/barnabas/partition/record"

// Encoding returns the magic and the codec's ID of the item's first batch or message, which it does not
// validate. ok is false if there is none.
func (item *AppendItem) Encoding() (magic, codec int8, ok bool) {
	magic, c, ok := record.PeekEncoding(item.Records)
	return magic, int8(c), ok
}
