import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { formatKeyFile, generateKeyPair, type Info } from '../../../protocol/index.ts'
import { TOKEN } from '../../process/deploy/deployer-fleet.ts'
import { PATIENT, writeFiles } from '../../process/deploy/fleet.ts'
import { type Fleetctl, outputOf, programApp, refusalOf } from '../../process/deploy/stack-support.ts'
import { busyboxImage, tarOf } from '../../support/containers.ts'
import { runFleetctl } from '../../support/fleetctl.ts'
import { lacks } from '../../support/needs.ts'
import { type Machine, SITE_NEEDS, Site } from './site.ts'

describe.skipIf(lacks(...SITE_NEEDS))('a deployer key for a stack', () => {
  const key = generateKeyPair()
  let site: Site
  let host: Machine
  let relay: Server
  let remote: NodeJS.ProcessEnv
  beforeAll(async () => {
    site = await Site.create()
    const tokenFile = join(site.box.dir, 'api.token')
    writeFileSync(tokenFile, TOKEN, { mode: 0o600 })
    host = await site.join(await site.plug('a', 'podman'), {
      flags: ['--api', '127.0.0.1:7981', '--api-token-file', tokenFile],
    })
    // The host has a network of its own, and fleetctl runs in this process.
    relay = createServer(socket => {
      const [program, ...args] = [...host.within, 'busybox', 'nc', '127.0.0.1', '7981']
      const child = spawn(program!, args, { stdio: ['pipe', 'pipe', 'ignore'] })
      socket.on('error', () => undefined).on('close', () => child.kill())
      socket.pipe(child.stdin).on('error', () => undefined)
      child.stdout.pipe(socket)
    })
    await once(relay.listen(0, '127.0.0.1'), 'listening')
    remote = {
      FLEETCTL_API: `https://127.0.0.1:${(relay.address() as AddressInfo).port}`,
      FLEETCTL_API_FINGERPRINT: (await host.daemon.json<Info>('info')).apiFingerprint,
      FLEETCTL_KEY: formatKeyFile(key),
    }
  })
  afterAll(async () => {
    relay?.close()
    await site?.close()
  })

  const operator: Fleetctl = (...args) =>
    runFleetctl(['--api', `unix:${host.daemon.socket}`, '--key', site.box.operatorKey, ...args], {
      env: { HOME: site.box.dir },
    })
  const deployer: Fleetctl = (...args) => runFleetctl(args, { env: { HOME: site.box.dir, ...remote } })
  const envFile = (text: string): string => join(writeFiles(site.box.dir, { 'test.env': text }), 'test.env')
  const app = programApp(() => site.box.dir)

  test('a grant for a stack leaves out the foreign apps that exist', async () => {
    await outputOf(operator('secret', 'import', envFile('SHARED=of-the-group')))
    await outputOf(operator('deploy', app(undefined, 'mall-admin')))
    await outputOf(operator('deploy', app('mall-eu', 'web')))
    await outputOf(operator('policy', 'edit', '--add-deployer', key.publicKey, '--stacks', 'mall', '--groups', 'web'))
    expect(await outputOf(operator('policy', 'show'))).toContain('stack mall (except mall-admin, mall-eu-*) to web')
  })

  test("the stack's key sets its secrets, and deploys, inspects, rolls back and removes its apps", async () => {
    const importing = () => outputOf(deployer('secret', 'import', envFile('TOKEN=mall-token'), '--stack', 'mall'))
    expect(await importing()).toContain('added: TOKEN')
    expect(await importing()).toContain('unchanged: TOKEN')
    const release = (version: string) => app('mall', 'web', { secrets: ['TOKEN'], aliases: ['www'], env: { version } })
    for (const version of ['v1', 'v2']) await outputOf(deployer('deploy', release(version), '--version', version))
    await outputOf(deployer('rollback', 'mall-web'))
    expect(await outputOf(deployer('run', 'mall-web', '--', 'sh', '-c', 'echo $version ${#TOKEN}'))).toBe('v1 10\n')
    expect(await outputOf(deployer('status'))).not.toMatch(/admin|eu-web/)
    expect(await outputOf(deployer('image', 'list'))).not.toMatch(/admin|eu-web/)
    expect(await outputOf(deployer('secret', 'list'))).not.toMatch(/SHARED/)
    await outputOf(deployer('undeploy', 'mall-web'))
  })

  test("the stack's key is refused everything of other apps and stacks", async () => {
    for (const args of [
      ['deploy', app('mall', 'admin')],
      ['deploy', app('mall', 'eu-db')],
      ['deploy', app('mall-us', 'web')],
      ['deploy', app(undefined, 'mall-plain')],
      ['deploy', app('mall', 'web', { secrets: ['SHARED'] }, { groupSecrets: ['SHARED'] })],
      ['logs', 'mall-admin'],
      ['rollback', 'mall-eu-web'],
      ['undeploy', 'mall-admin'],
      ['secret', 'import', envFile('A=b'), '--stack', 'mall-eu'],
      ['secret', 'import', envFile('A=b'), '--no-stack'],
      ['secret', 'rm', 'mall/TOKEN'],
    ])
      expect(await refusalOf(deployer(...args)), args.join(' ')).toMatch(/\bkey\b/)
  })

  test('a foreign app under a granted prefix is refused until the printed command is run', async () => {
    const foreign = app('mall-us', 'web')
    const [, pattern] = /fleetctl policy edit --except '(\S+)'/.exec(await refusalOf(operator('deploy', foreign)))!
    await outputOf(operator('policy', 'edit', '--except', pattern!))
    await outputOf(operator('deploy', foreign))
    expect(await refusalOf(deployer('logs', 'mall-us-web'))).toContain('not authorized')
  })

  test("the stack's key deploys a Compose project with its .env and a shared volume, and undeploys it", async () => {
    const script = 'trap "exit 0" TERM; echo $${#PASSWORD} >>/data/seen; sleep 600 & wait'
    const service = {
      image: 'unused',
      command: ['sh', '-c', script],
      environment: { PASSWORD: '${PASSWORD}' },
      volumes: ['data:/data'],
      'x-fleet': { source: 'oci-archive:image.tar', rollout: PATIENT },
    }
    const project = {
      name: 'mall',
      services: { api: service, worker: { ...service, depends_on: ['api'] } },
      volumes: { data: null },
    }
    const directory = writeFiles(join(site.box.dir, 'compose'), {
      'compose.yaml': stringify(project),
      '.env': 'PASSWORD=mall-password\n',
    })
    writeFileSync(join(directory, 'image.tar'), await tarOf(await busyboxImage({}, {})))
    await outputOf(deployer('secret', 'import', join(directory, '.env'), '--stack', 'mall'))
    await outputOf(deployer('deploy', join(directory, 'compose.yaml')))
    expect(await outputOf(deployer('run', 'mall-worker', '--', 'busybox', 'cat', '/data/seen'))).toBe('13\n13\n')
    await outputOf(deployer('undeploy', 'mall'))
    expect(await outputOf(operator('status'))).toMatch(/mall-admin.*mall-eu-web/s)
  })
})
