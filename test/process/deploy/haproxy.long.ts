import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { fencesOf } from '../../docs/read.ts'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, httpCheck, IMPATIENT, webFleet, writeFiles } from './fleet.ts'

const PER_SECOND = 200
const MAX_REQUESTS = 300 * PER_SECOND

const SERVER = `
const { VERSION, PORT, FLEET_ADDRESS, FLEET_NODE_NAME } = process.env
const server = require('node:http').createServer((_, response) => {
  response.statusCode = VERSION === 'broken' ? 500 : 200
  setTimeout(() => response.end(VERSION + ' ' + FLEET_NODE_NAME), 10)
})
server.listen(PORT, FLEET_ADDRESS)
process.on('SIGTERM', () => server.close())
`

/** Sends one request without retries. Resolves with the response body or a description of the failure. */
const request = (port: number) =>
  new Promise<string>(resolve => {
    get({ host: '127.0.0.1', port, agent: false }, async response => {
      const body = Buffer.concat(await response.toArray().catch(() => [Buffer.from('cut off')])).toString()
      resolve(response.statusCode === 200 ? body : `failed with ${response.statusCode}`)
    }).on('error', error => resolve(`failed: ${error.message}`))
  })

/** Sends requests at a fixed rate without waiting for responses. Returns a function that stops the load. */
function startLoad(port: number) {
  const requests: Promise<string>[] = []
  const began = performance.now()
  const timer = setInterval(() => {
    const due = Math.min(MAX_REQUESTS, ((performance.now() - began) / 1000) * PER_SECOND)
    while (requests.length < due) requests.push(request(port))
  }, 5)
  onTestFinished(() => clearInterval(timer))
  return async () => {
    clearInterval(timer)
    const seconds = (performance.now() - began) / 1000
    return { answers: await Promise.all(requests), seconds }
  }
}

test.skipIf(lacks('root', 'haproxy'))(
  'behind HAProxy, three hosts are upgraded and rolled back without a failed request',
  async () => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    const [port, front, dns] = [await freePort(), await freePort(), await freePort()]
    const [first] = await webFleet(box, 4, at =>
      at === 3 ? { group: 'lb', flags: ['--dns', `127.0.0.1:${dns}`] } : {},
    )
    const directory = writeFiles(join(box.dir, 'shop'), { 'server.js': SERVER, 'package.json': '{}' })
    const release = (VERSION: string, more = {}) => {
      const run = { command: 'node server.js', env: { VERSION, PORT: port }, checks: [httpCheck(port)] }
      const services = { shop: { port, drain: '3s' } }
      return deploy(first, directory, { name: 'shop', group: 'web', run: { ...run, services }, ...more })
    }
    expectExit(await release('v1'), 0)

    const guide = readFileSync(new URL('../../../docs/guides/load-balancer.md', import.meta.url), 'utf8')
    const recipe = fencesOf(guide).find(({ language }) => language === 'haproxy')!.body
    const config = recipe
      .replace('_web._tcp', '_shop._tcp')
      .replace(':8600', `:${dns}`)
      .replace('bind :80', `bind 127.0.0.1:${front}`)
      .replace('retries 2', 'retries 0')
    writeFiles(box.dir, { 'haproxy.cfg': `${config}\n` })
    const haproxy = spawn('haproxy', ['-db', '-n', '1000', '-f', join(box.dir, 'haproxy.cfg')], { stdio: 'ignore' })
    onTestFinished(() => void haproxy.kill())
    const servedBy = async (version: string) => {
      const seen = new Set<string>()
      await eventually(`all hosts to serve ${version}`, async () => {
        const answer = await request(front)
        if (answer.startsWith(version)) seen.add(answer)
        return seen.size === 3
      })
    }
    await servedBy('v1')

    const stop = startLoad(front)
    expectExit(await release('v2'), 0)
    await servedBy('v2')
    expectExit(await release('broken', { rollout: IMPATIENT }), 3)
    expectExit(await first.ctl('rollback', 'shop', '--min-healthy', '200ms', '--deadline', '60s'), 0)
    await servedBy('v1')
    const { answers, seconds } = await stop()

    const failed = answers.filter(answer => !/^v[12] n[012]$/.test(answer))
    console.log(`HAProxy: ${answers.length} requests in ${seconds.toFixed(1)} s, ${failed.length} failed`)
    expect(failed).toEqual([])
    expect(new Set(answers).size).toBe(6)
  },
)
