package groupcoord

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/kafkawire"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The payloads of Method. Integers are big-endian, and each string follows its length as a uint16.
//
//	request         flags uint8 | core.Request.Waited in ms, uint32 | statepb.Command
//	with flagKafka  flags uint8 | core.Request.Waited in ms, uint32 | API key int16 | version int16 |
//	                client ID | host | nonce | principal, only with flagPrincipal | Kafka request body
//	response        statepb.Result
//	with flagKafka  index of the coordinator's view, uint64 | Kafka response body
const (
	flagRepeat = 1 << iota // an earlier coordinator may have carried it out
	flagKafka
	flagPrincipal
)

const headLength = 1 + 4

var errShort = errors.New("truncated message")

func encodeRequest(r *core.Request) ([]byte, error) {
	b := binary.BigEndian.AppendUint32([]byte{0}, uint32(min(r.Waited.Milliseconds(), math.MaxUint32)))
	if r.Repeat {
		b[0] |= flagRepeat
	}
	k := r.Kafka
	if k == nil {
		return proto.MarshalOptions{}.MarshalAppend(b, r.Command)
	}
	b[0] |= flagKafka
	b = binary.BigEndian.AppendUint16(b, uint16(k.Body.Key()))
	b = binary.BigEndian.AppendUint16(b, uint16(k.Body.GetVersion()))
	parts := []string{k.ClientID, k.Host, k.Nonce}
	if k.Principal != "" {
		b[0] |= flagPrincipal
		parts = append(parts, k.Principal)
	}
	for _, s := range parts {
		if len(s) > math.MaxUint16 { // truncating could yield another client's name
			return nil, fmt.Errorf("groupcoord: a client ID or principal of %d bytes is too long for the coordinator", len(s))
		}
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
	}
	return kafkawire.AppendRequest(b, k.Body)
}

func decodeRequest(b []byte) (r core.Request, err error) {
	if len(b) < headLength {
		return r, errShort
	}
	r.Repeat, r.Waited = b[0]&flagRepeat != 0, time.Duration(binary.BigEndian.Uint32(b[1:]))*time.Millisecond
	if b[0]&flagKafka != 0 {
		r.Kafka, err = decodeKafka(b[headLength:], b[0]&flagPrincipal != 0)
		return r, err
	}
	r.Command = new(statepb.Command)
	return r, proto.Unmarshal(b[headLength:], r.Command)
}

func decodeKafka(b []byte, principal bool) (*core.KafkaRequest, error) {
	if len(b) < 4 {
		return nil, errShort
	}
	key, version := int16(binary.BigEndian.Uint16(b)), int16(binary.BigEndian.Uint16(b[2:]))
	b = b[4:]
	var parts [4]string
	for i := range parts {
		if i == 3 && !principal {
			break
		}
		if len(b) < 2 || len(b) < 2+int(binary.BigEndian.Uint16(b)) {
			return nil, errShort
		}
		n := 2 + int(binary.BigEndian.Uint16(b))
		parts[i], b = string(b[2:n]), b[n:]
	}
	req := kmsg.RequestForKey(key)
	if req == nil || version < 0 || version > req.MaxVersion() {
		return nil, fmt.Errorf("unsupported API key %d version %d", key, version)
	}
	req.SetVersion(version)
	if err := req.ReadFrom(b); err != nil {
		return nil, err
	}
	return &core.KafkaRequest{
		Body:      req,
		ClientID:  parts[0],
		Principal: parts[3], Host: parts[1],
		Nonce: parts[2],
	}, nil
}

func (re *reply) encode() ([]byte, error) {
	if re.answer != nil {
		b, _ := kafkawire.AppendResponse(binary.BigEndian.AppendUint64(nil, uint64(re.index)), re.answer)
		return b, nil
	}
	return proto.Marshal(re.res)
}

// decodeReply reads the answer to a request.
func decodeReply(r *core.Request, b []byte) (*reply, error) {
	if r.Kafka == nil {
		re := &reply{res: new(statepb.Result)}
		err := proto.Unmarshal(b, re.res)
		return re, err
	}
	if len(b) < 8 {
		return nil, errShort
	}
	re := &reply{answer: r.Kafka.Body.ResponseKind(), index: id.Index(binary.BigEndian.Uint64(b))}
	return re, re.answer.ReadFrom(b[8:])
}
