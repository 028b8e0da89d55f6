// An app that acknowledges a write once it is in a file.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, deploy, httpCheck, writeFiles } from '../deploy/fleet.ts'
import { dataOf } from './support.ts'
import { writeClient } from './write-client.ts'

const SERVER = `
const { FLEET_ADDRESS, FLEET_DATA, FLEET_NODE_NAME, PORT, BROKEN } = process.env
const fs = require('node:fs')
if (BROKEN) process.exit(1)
const journal = fs.openSync(FLEET_DATA + '/journal', 'a')
require('node:http').createServer(({ url }, reply) => {
  if (url !== '/') fs.appendFileSync(journal, '\\n' + url.slice(1) + '\\n')
  reply.end(FLEET_NODE_NAME)
}).listen(PORT, FLEET_ADDRESS)
`

export type JournalApp = Awaited<ReturnType<typeof journalApp>>

export async function journalApp(box: Sandbox, hosts: Daemon[], name: string) {
  const port = await freePort()
  const directory = writeFiles(join(box.dir, 'apps', name), { 'server.cjs': SERVER })
  const run = { command: 'exec node server.cjs', env: { PORT: port, DATA: '${FLEET_DATA}' }, checks: [httpCheck(port)] }
  const call = (host: number, path: string): Promise<boolean> =>
    fetch(`http://${addressOf(host)}:${port}/${path}`, {
      headers: { connection: 'close' },
      signal: AbortSignal.timeout(2_000),
    }).then(
      async response => (await response.text()) !== '',
      () => false,
    )
  return {
    run,
    deploy: (more: object, ...flags: string[]) =>
      deploy(hosts[0]!, directory, { name, group: 'web', run, ...more }, ...flags),
    ...writeClient(hosts, {
      answers: host => call(host, ''),
      write: call,
      read: async host => readFileSync(dataOf(hosts[host]!, name, 'journal'), 'utf8').split('\n'),
    }),
  }
}
