package kerberos

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// FirstByte is what a client's first token begins with.
const FirstByte = 0x60

const (
	// skew is the allowed clock skew, the usual Kerberos default.
	skew = 5 * time.Minute
	// noSecurityLayer is the only SASL security layer offered, as in Kafka and ZooKeeper.
	noSecurityLayer = 1
	// byAcceptor is the SentByAcceptor flag of a wrap token.
	byAcceptor = 1
)

// Token IDs (RFC 4121).
var (
	tokenAPReq = []byte{1, 0}
	tokenAPRep = []byte{2, 0}
)

// Login is one client's GSSAPI exchange: ticket verification, then security layer negotiation.
//
// The client's tokens go to verifyTicket, offerLayers and acceptLayer in turn. Without mutual authentication
// the server has no AP-REP to send, so it answers the ticket with the offer at once.
type Login struct {
	a        *Acceptor
	from     string                       // the client's address
	next     func([]byte) ([]byte, error) // handles the next token; nil once authenticated
	client   Client
	key      types.EncryptionKey // signs the wrap tokens of both sides
	sequence uint64              // the server's sequence number
}

// Login starts an exchange with the client at from, a host:port.
func (a *Acceptor) Login(from string) *Login {
	l := &Login{a: a, from: from}
	l.next = l.verifyTicket
	return l
}

// Step consumes a client token and returns the response. Once authentication is complete it returns
// the client instead.
func (l *Login) Step(token []byte) (answer []byte, who Client, err error) {
	defer func() {
		if recover() != nil { // gokrb5 does not validate all lengths in its input
			answer, who, err = nil, Client{}, errors.New("malformed GSSAPI token")
		}
	}()
	if answer, err = l.next(token); err != nil || l.next != nil {
		return answer, Client{}, err
	}
	return nil, l.client, nil
}

// verifyTicket verifies the ticket and authenticator of an AP-REQ.
func (l *Login) verifyTicket(token []byte) ([]byte, error) {
	var mechanism asn1.ObjectIdentifier
	rest, err := asn1.UnmarshalWithParams(token, &mechanism, "application,explicit,tag:0")
	message, is := bytes.CutPrefix(rest, tokenAPReq)
	if err != nil || !is || !mechanism.Equal(gssapi.OIDKRB5.OID()) {
		return nil, errors.New("the GSSAPI token contains no Kerberos ticket")
	}
	var shown messages.APReq
	if err := shown.Unmarshal(message); err != nil {
		return nil, errors.New("malformed Kerberos ticket")
	}
	now := time.Now()
	from, _ := types.GetHostAddress(l.from)
	// The ticket's server name is not authenticated, yet gokrb5 selects the key and the authenticator's
	// key usage by it.
	shown.Ticket.SName, shown.Ticket.Realm = l.a.service, l.a.realm
	keys := l.a.keys.At(now)
	shown.Ticket.EncPart.KVNO = l.a.keyVersion(keys, shown.Ticket.EncPart)
	if ok, err := shown.Verify(keys, skew, from, &l.a.service); err != nil || !ok {
		return nil, fmt.Errorf("invalid Kerberos ticket: %.300v", err)
	}
	if !replayCache.first(shown.EncryptedAuthenticator.Cipher, now) {
		return nil, errors.New("replayed Kerberos authenticator")
	}
	ticket, own := shown.Ticket.DecryptedEncPart, shown.Authenticator
	if l.client, err = l.a.client(ticket.CName.NameString, ticket.CRealm); err != nil { // own.CRealm is client-controlled
		return nil, err
	}
	l.key = ticket.Key
	if len(own.SubKey.KeyValue) > 0 {
		l.key = own.SubKey
	}
	if weak(shown.Ticket.EncPart.EType) || weak(ticket.Key.KeyType) || weak(l.key.KeyType) {
		return nil, errors.New("the ticket uses RC4 or DES, which are not supported: configure the KDC to issue AES keys")
	}
	l.sequence = uint64(uint32(own.SeqNumber))
	if !types.IsFlagSet(&shown.APOptions, flags.APOptionMutualRequired) {
		return l.offerLayers(nil)
	}
	l.next = l.offerLayers
	return l.apRep(ticket.Key, own)
}

// weak reports whether an encryption type is an obsolete one that gokrb5 still accepts.
func weak(kind int32) bool { return kind == etypeID.RC4_HMAC || kind == etypeID.DES3_CBC_SHA1_KD }

// apRep builds the AP-REP token for mutual authentication.
func (l *Login) apRep(key types.EncryptionKey, said types.Authenticator) ([]byte, error) {
	part, err1 := asn1.Marshal(messages.EncAPRepPart{CTime: said.CTime, Cusec: said.Cusec, SequenceNumber: int64(l.sequence)})
	secret, err2 := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncAPRepPart), key, keyusage.AP_REP_ENCPART, 0)
	reply, err3 := asn1.Marshal(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: secret})
	mechanism, err4 := asn1.Marshal(gssapi.OIDKRB5.OID())
	return asn1tools.AddASNAppTag(slices.Concat(mechanism, tokenAPRep, asn1tools.AddASNAppTag(reply, asnAppTag.APREP)), 0), errors.Join(err1, err2, err3, err4)
}

// offerLayers responds to the client's empty token with the supported security layers.
func (l *Login) offerLayers(token []byte) ([]byte, error) {
	if len(token) > 0 {
		return nil, errors.New("unexpected GSSAPI token after the ticket was accepted")
	}
	l.next = l.acceptLayer
	w := gssapi.WrapToken{Flags: byAcceptor, SndSeqNum: l.sequence, Payload: []byte{noSecurityLayer, 0, 0, 0}}
	if err := w.SetCheckSum(l.key, keyusage.GSSAPI_ACCEPTOR_SEAL); err != nil {
		return nil, err
	}
	w.EC = uint16(len(w.CheckSum))
	return w.Marshal()
}

// acceptLayer verifies the client's choice of security layer. As in Kafka, the requested
// authorization ID is ignored in favor of the ticket's principal.
func (l *Login) acceptLayer(token []byte) ([]byte, error) {
	var w gssapi.WrapToken
	if err := w.Unmarshal(unrotate(token), false); err != nil {
		return nil, errors.New("the client did not select a security layer")
	}
	if ok, _ := w.Verify(l.key, keyusage.GSSAPI_INITIATOR_SEAL); !ok { // the error would leak the correct checksum
		return nil, errors.New("the security layer selection is not signed with the session key")
	}
	if len(w.Payload) < 4 || w.Payload[0] != noSecurityLayer {
		return nil, errors.New("GSSAPI integrity and confidentiality layers are not supported: use SASL_SSL with sasl.qop=auth")
	}
	l.next = nil
	return nil, nil
}

// unrotate undoes the right rotation (RRC, RFC 4121) that Windows applies to wrap tokens.
func unrotate(token []byte) []byte {
	if len(token) <= gssapi.HdrLen {
		return token
	}
	head, body := token[:gssapi.HdrLen], token[gssapi.HdrLen:]
	by := int(binary.BigEndian.Uint16(head[6:])) % len(body)
	return slices.Concat(head, body[by:], body[:by])
}
