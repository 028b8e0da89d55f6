import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { isAlive, membersThat, operator } from '../../test/compat/support.ts'
import { FLEETCTL, type Sandbox } from '../../test/support/daemons.ts'
import { createHost } from './hosts.ts'
import { appCommand, type Contender, programOf, type Setting } from './setting.ts'

const DAEMON_PORT = 7946
const APP_PORT = 8080

/** Returns a distinct loopback address for each host, so that all hosts can use the same ports. */
const addressOf = (index: number): string => `127.31.0.${index + 1}`

export async function startFleetd(box: Sandbox, cgroups: string, setting: Setting): Promise<Contender> {
  const hosts = Array.from({ length: setting.hosts }, (_, index) => createHost(cgroups, `fleetd-${index}`))
  const daemons = await box.fleet(hosts.length, index => ({
    group: 'web',
    within: hosts[index]!.within,
    listen: [`${addressOf(index)}:${DAEMON_PORT}`],
    flags: ['--profile', 'lan', '--log-level', 'info'],
  }))
  const fleetctl = operator(FLEETCTL, box, daemons[0]!)
  await membersThat(fleetctl, hosts.length, isAlive)
  const dir = join(box.dir, 'shop')
  mkdirSync(dir)
  writeFileSync(join(dir, 'deploy.yaml'), stringify(appFile(cgroups, setting)))
  return {
    name: 'fleetd',
    hosts,
    async deploy(version) {
      writeFileSync(join(dir, 'server.js'), programOf(version))
      const { code, stdout, stderr } = await fleetctl.run('deploy', dir)
      if (code !== 0) throw new Error(`fleetctl deploy exited with ${code}: ${stdout}${stderr}`)
    },
    urls: async () => hosts.map((_, index) => `http://${addressOf(index)}:${APP_PORT}/`),
  }
}

function appFile(cgroups: string, { parallel, checkIntervalSeconds, minHealthySeconds }: Setting): object {
  return {
    name: 'shop',
    source: '.',
    run: {
      command: appCommand(cgroups, 'server.js'),
      env: { HOST: `\${FLEET_ADDRESS}`, PORT: `${APP_PORT}` },
      checks: [{ http: `http://\${FLEET_ADDRESS}:${APP_PORT}/`, interval: `${checkIntervalSeconds}s`, timeout: '1s' }],
    },
    rollout: { maxUnavailable: parallel, minHealthy: `${minHealthySeconds}s`, deadline: '5m' },
  }
}
