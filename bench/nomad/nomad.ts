import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, copyFileSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { eventually } from '../../test/support/wait.ts'
import { confined, nobody } from './confinement.ts'
import { createHost, type Host } from './hosts.ts'
import { clientConfig, jobFile, SERVER_URL, serverConfig } from './nomad-files.ts'
import { type Contender, programOf, type Setting } from './setting.ts'

interface NodeStub {
  readonly Status: string
  readonly Version: string
  readonly Drivers?: { readonly raw_exec?: { readonly Healthy: boolean } }
}

/** Starts one Nomad server, and a client on each host. They run until this process's pid namespace is destroyed. */
export async function startNomad(
  installed: string,
  parent: string,
  cgroups: string,
  setting: Setting,
): Promise<Contender> {
  // Copy the binary, because the user `nobody` may be unable to read the cache directory.
  const program = join(parent, 'nomad')
  copyFileSync(installed, program)
  const consulMock = await serve((_, response) => response.writeHead(404).end())
  const artifacts = await serve((request, response) => response.end(programOf(request.url!.split('/')[1]!)))
  const logs: string[] = []

  const startAgent = (name: string, config: string): Host => {
    const host = createHost(cgroups, name)
    const home = createHome(join(parent, name))
    writeFileSync(join(home, 'agent.hcl'), config)
    logs.push(join(home, 'log'))
    const log = openSync(logs.at(-1)!, 'a')
    const agent = confined(program, home, ['agent', '-config', 'agent.hcl', '-data-dir', join(home, 'data')])
    const [command, ...args] = [...host.within, ...agent]
    spawn(command!, args, { cwd: home, stdio: ['ignore', log, log] }).unref()
    return host
  }
  const patience = { seconds: 90, everyMs: 250, seen: () => logs.map(log => readFileSync(log, 'utf8').slice(-1_000)) }

  const server = startAgent('nomad-server', serverConfig(consulMock))
  await eventually("Nomad's server to lead", async () => (await get<string>('status/leader')) !== '', patience)
  const hosts = Array.from({ length: setting.hosts }, (_, at) =>
    startAgent(`nomad-${at}`, clientConfig(consulMock, at)),
  )
  const [node] = await eventually(
    "Nomad's clients to be ready",
    async () => {
      const nodes = await get<NodeStub[]>('nodes')
      return nodes.filter(isReady).length === hosts.length && nodes
    },
    patience,
  )

  const home = createHome(join(parent, 'nomad-operator'))
  return {
    name: `Nomad ${node!.Version}`,
    hosts,
    server,
    async deploy(version) {
      writeFileSync(join(home, 'shop.hcl'), jobFile(cgroups, setting, `http://${artifacts}/${version}/server.js`))
      const [command, ...args] = confined(program, home, ['job', 'run', '-address', SERVER_URL, 'shop.hcl'])
      await promisify(execFile)(command!, args, { cwd: home }).catch(({ code, stdout, stderr }) => {
        throw new Error(`nomad job run exited with ${code}: ${stdout}${stderr}${patience.seen().join('\n')}`)
      })
    },
    async urls() {
      const instances = await get<{ Address: string; Port: number }[]>('service/shop')
      return instances.map(({ Address, Port }) => `http://${Address.includes(':') ? `[${Address}]` : Address}:${Port}/`)
    },
  }
}

const isReady = ({ Status, Drivers }: NodeStub): boolean => Status === 'ready' && Drivers?.raw_exec?.Healthy === true

function createHome(dir: string): string {
  const { uid, gid } = nobody()
  mkdirSync(dir)
  chownSync(dir, uid, gid)
  return dir
}

/** Returns the new server's `HOST:PORT`. */
async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1').unref()
  await once(server, 'listening')
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function get<T>(path: string): Promise<T> {
  const response = await fetch(`${SERVER_URL}/v1/${path}`)
  if (!response.ok) throw new Error(`Nomad answered ${response.status} for ${path}: ${await response.text()}`)
  return (await response.json()) as T
}
