import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { stringify } from 'yaml'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import type { Host } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'

const URL = 'http://127.0.0.1:8080/'

/** Deploys a web server that answers with its version. */
export async function deploy(box: Sandbox, via: Daemon, group: string, version: string): Promise<void> {
  const dir = join(box.dir, `app-${group}-${version}`)
  mkdirSync(join(dir, 'src'), { recursive: true })
  const server = `require('node:http').createServer((_, reply) => reply.end('${version}')).listen(8080, '0.0.0.0')`
  writeFileSync(join(dir, 'src/server.js'), server)
  const run = { command: [process.execPath, 'server.js'], checks: [{ http: URL }] }
  const file = join(dir, 'deploy.yaml')
  writeFileSync(file, stringify({ name: `${group}-app`, group, source: './src', run, rollout: { minHealthy: '1s' } }))
  const { code, stdout, stderr } = await via.ctl('deploy', file, '--version', version)
  expect(code, stdout + stderr).toBe(0)
}

export async function allServe(hosts: readonly Host[], version: string): Promise<void> {
  for (const { name, run } of hosts) {
    const serves = () => run('curl', '--silent', '--noproxy', '*', '--max-time', '5', URL) === version
    await eventually(`${name} to serve ${version}`, serves, { seconds: 120, everyMs: 500 })
  }
}
