// A DNS server for tests. Usage: `dns-server.ts ADDRESS ZONE_FILE`. ZONE_FILE is a JSON map from names to IPv4
// addresses, and is reread for every query. The server prints "listening", and then each queried name.
import { createSocket } from 'node:dgram'
import { readFileSync } from 'node:fs'
import packet from 'dns-packet'

const NXDOMAIN = 3
const [address, zoneFile] = process.argv.slice(2) as [string, string]
const socket = createSocket('udp4')
socket.on('message', (message, from) => {
  const { id, questions = [] } = packet.decode(message)
  const { name, type } = questions[0]!
  console.log(name)
  const hosts = (JSON.parse(readFileSync(zoneFile, 'utf8')) as Record<string, string[]>)[name]
  const answers = type === 'A' ? (hosts ?? []).map(data => ({ type, name, ttl: 0, data })) : []
  const flags = packet.AUTHORITATIVE_ANSWER | packet.RECURSION_AVAILABLE | (hosts === undefined ? NXDOMAIN : 0)
  socket.send(packet.encode({ type: 'response', id, flags, questions, answers }), from.port, from.address)
})
socket.bind(53, address, () => console.log('listening'))
