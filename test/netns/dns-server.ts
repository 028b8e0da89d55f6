// A name server for tests: `dns-server.ts ADDRESS ZONE_FILE`. The file maps names to IPv4 addresses in JSON, and is
// read for every query. The server prints "listening", and then each name that it is asked for.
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
