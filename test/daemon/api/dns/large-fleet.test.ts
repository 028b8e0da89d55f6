import { connect } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { pino } from 'pino'
import { expect, onTestFinished, test } from 'vitest'
import { createDns } from '../../../../daemon/api/dns/server.ts'
import { millis, seededRandom } from '../../../../protocol/index.ts'
import { queryFor, read, webHosts } from './support.ts'

test('answers pipelined TCP queries in order, even if the first one matches 4,096 members', async () => {
  const fleet = webHosts(4_096)
  const dns = await createDns({
    address: '127.0.0.1:0',
    self: 'self',
    members: () => fleet,
    now: () => millis(0),
    random: seededRandom(1),
    log: pino({ level: 'silent' }),
  })
  onTestFinished(dns.close)
  const queries = [queryFor('web.service.fleet'), queryFor('n7.node.fleet')]
  const socket = connect(Number(dns.address.split(':')[1]), '127.0.0.1')
  socket.end(Buffer.concat(queries.flatMap(query => [Buffer.of(0, query.length), query])))
  const answers = await buffer(socket)
  const second = 2 + answers.readUInt16BE(0)
  expect(read(answers.subarray(2, second)).data).toHaveLength(256)
  expect(read(answers.subarray(second + 2)).data).toEqual(['127.1.0.8'])
})
