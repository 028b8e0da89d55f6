// Every use of a private member of libp2p or Node.js. A patch only opens a way in: the caller decides what to do with
// it. Each has a test in test/daemon/network/libp2p/patches, and docs/internals/network.md says how to upgrade.
//
// | file                    | library          | relies on                                 | in order to                     |
// |-------------------------|------------------|-------------------------------------------|---------------------------------|
// | connection-field        | libp2p           | copies of a connection share `timeline`   | keep state with a connection    |
// | dns-decoder*            | dns-packet       | `decode` can be replaced                  | refuse false record counts      |
// | ed25519-only*           | @libp2p/crypto   | the unexported `PublicKey.decode`         | keep keys from the DER parser   |
// | gossip-decoder          | gossipsub        | the codecs of `RPC` can be replaced       | limit control messages          |
// | gossip-forwarding       | gossipsub        | `forwardMessage`, `mcache`, `handleIHave` | delay and withhold messages     |
// | gossip-frames           | gossipsub        | `sendRpc`, `mcache`                       | send a frame to one peer        |
// | gossip-heartbeat        | gossipsub        | `runHeartbeat`, `seenCache`, `backoff`    | stop its timers while idle      |
// | mdns-socket             | @libp2p/mdns     | the field `mdns`                          | use every interface             |
// | noise-streams           | noise            | `createSecureConnection`                  | encrypt straight into a socket  |
// | peer-store              | libp2p           | new streams call `peerStore.merge`        | skip a lock for each stream     |
// | read-buffer             | Node.js          | a socket's `_handle` and `kBuffer`        | read without allocating         |
// | relay-reservations      | circuit-relay-v2 | `reservationStore`, at both ends          | renew reservations              |
// | tcp-sockets             | @libp2p/tcp      | a listener's `server`; `source` as socket | share the port, use the socket  |
// | udp-packets             | Node.js          | a socket calls its own `emit`             | queue packets before decoding   |
// | yamux-frames            | yamux            | `source` is a pushable queue              | send a ping that has no answer  |
//
// A file with a * changes the whole process or bundle when it is imported, so each module that needs it imports it.
export { connectionField } from './connection-field.ts'
export { limitFrames } from './gossip-decoder.ts'
export { interceptForwarding } from './gossip-forwarding.ts'
export { recentMessageIds, sendFrame } from './gossip-frames.ts'
export { interceptHeartbeat } from './gossip-heartbeat.ts'
export { type MdnsSocket, replaceMdnsSocket } from './mdns-socket.ts'
export { type Duplex, interceptEncryption, type Piece, type SessionKeys } from './noise-streams.ts'
export { skipPeerStoreUpdates } from './peer-store.ts'
export { readIntoSharedBuffer } from './read-buffer.ts'
export { type ReservationStore, replaceReservationStore, reserveOnce } from './relay-reservations.ts'
export { detachServer, socketOf } from './tcp-sockets.ts'
export { interceptPackets } from './udp-packets.ts'
export { pushFrame } from './yamux-frames.ts'
