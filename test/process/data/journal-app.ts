// An app that acknowledges a write once it is in a file, and a client that finds out whether any of those was lost.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'vitest'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, deploy, httpCheck, writeFiles } from '../deploy/fleet.ts'
import { SOON } from '../placement/support.ts'
import { dataOf } from './support.ts'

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
  const acknowledged: string[] = []
  /** The host of each run of answers. A host that answers beside another appears again and again. */
  const turns: number[] = []
  let sent = 0
  const call = (host: number, path: string): Promise<boolean> =>
    fetch(`http://${addressOf(host)}:${port}/${path}`, {
      headers: { connection: 'close' },
      signal: AbortSignal.timeout(2_000),
    }).then(
      async response => (await response.text()) !== '',
      () => false,
    )
  const serving = async (): Promise<number[]> =>
    (await Promise.all(hosts.map((_, at) => call(at, '')))).flatMap((answers, at) => (answers ? at : []))
  return {
    run,
    turns,
    acknowledged,
    serving,
    deploy: (more: object, ...flags: string[]) =>
      deploy(hosts[0]!, directory, { name, group: 'web', run, ...more }, ...flags),
    /** Writes to whichever host answers while `work` runs. */
    async underLoad<T>(work: () => Promise<T>): Promise<T> {
      let isOver = false
      const write = async (host: number): Promise<void> => {
        for (; !isOver; await sleep(20)) {
          const text = `write-${++sent}`
          if (!(await call(host, text))) continue
          acknowledged.push(text)
          if (turns.at(-1) !== host) turns.push(host)
        }
      }
      const before = acknowledged.length
      const writers = Promise.all(hosts.map((_, at) => write(at)))
      try {
        await expect.poll(() => acknowledged.length, SOON).toBeGreaterThan(before)
        return await work()
      } finally {
        isOver = true
        await writers
      }
    },
    /** Waits until only this host serves the app, and checks that it has every acknowledged write. */
    async isWholeOn(host: number): Promise<void> {
      await expect.poll(serving, { ...SOON, timeout: 90_000 }).toEqual([host])
      const stored = new Set(readFileSync(dataOf(hosts[host]!, name, 'journal'), 'utf8').split('\n'))
      expect(acknowledged.filter(text => !stored.has(text))).toEqual([])
    },
  }
}
