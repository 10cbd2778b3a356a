package display

// QuorumRemedy is the advice for a cluster without a majority of its voters.
const QuorumRemedy = "Start the missing voters, or repair the network. Only if a majority is permanently lost, " +
	"follow the recovery steps in `barnabas cluster recover --help`"

// ReasonExpired names the /healthz reason of a node that presents an expired certificate.
const ReasonExpired = "TLS"
