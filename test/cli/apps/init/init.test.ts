import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'
import { writeFiles } from '../../../support/containers.ts'
import { runFleetctl } from '../../../support/fleetctl.ts'
import { workspace } from '../../images/build/support.ts'

/** Runs `deploy --init` on a machine without a container engine. */
async function init(files: Record<string, string>, path = '.', ...flags: string[]) {
  const directory = workspace()
  await writeFiles(directory, files)
  return {
    directory,
    ...(await runFleetctl(['deploy', '--init', join(directory, path), ...flags], {
      env: { PATH: directory, HOME: directory, FLEETD_DATA_DIR: directory },
    })),
  }
}

const COMPOSE = `name: shop
services:
  web: { build: ., depends_on: [db], post_start: [{ command: a }], environment: { VERSION: "1.10" } }
  db: { image: postgres, environment: { POSTGRES_PASSWORD: hunter2 } }
`

test.each(['Dockerfile', 'Containerfile'])(
  'generates build settings, ports, volumes and a check from a %s',
  async name => {
    const dockerfile = 'FROM a\nEXPOSE 9229 8080/tcp 53/udp $OTHER\nVOLUME /var/lib/shop'
    const { directory, stderr } = await init({ [name]: dockerfile, '.env': 'A=1' })
    expect(await readDeployFile(directory)).toMatchObject({
      build: { context: '.', dockerfile: name },
      run: {
        ports: ['9229:9229', '8080:8080', '53:53/udp'],
        volumes: ['var-lib-shop:/var/lib/shop'],
        checks: [{ http: 'http://127.0.0.1:8080/' }],
      },
    })
    expect(stderr).toMatch(/EXPOSE \$OTHER.*\.dockerignore/s)
  },
)

test.each([
  ['root with the resolver', 0, true, 'private'],
  ['root without the resolver', 0, false, undefined],
  ['another user', 1000, true, undefined],
])('the network in a new file suits a daemon that runs as %s', async (_, uid, resolver, network) => {
  const socket = join(workspace(), 'api.sock')
  const daemon = createServer((_request, response) =>
    response.end(JSON.stringify({ user: { uid }, names: { resolver } })),
  )
  await once(daemon.listen(socket), 'listening')
  onTestFinished(() => void daemon.close())
  for (const name of ['Dockerfile', 'server.js']) {
    const { directory } = await init({ [`My_App/${name}`]: '' }, 'My_App', '--api', `unix:${socket}`)
    const file = await readDeployFile(join(directory, 'My_App'))
    expect([file.run.network, file.name]).toEqual([network, network ? 'my-app' : 'My_App'])
  }
})

test('writes a deploy file per Compose service, and prints dropped keys and next steps', async () => {
  const { directory, stdout } = await init({ 'compose.yaml': COMPOSE, Dockerfile: 'FROM a' }, '.', '--group', 'prod')
  const printed = stdout.replaceAll(`${directory}/`, '')
  expect(printed).toContain('Not carried over:\n  compose.yaml:3: web.post_start: ')
  expect(printed.split('Then run:\n')[1]).toBe(
    '  fleetctl secret set DB__POSTGRES_PASSWORD --stack shop --group prod   # the value in compose.yaml:4\n' +
      '  fleetctl deploy deploy.db.yaml\n  fleetctl deploy deploy.web.yaml\n',
  )
  const file = join(directory, 'deploy.web.yaml')
  expect(await readDeployFile(file)).toMatchObject({ group: 'prod', run: { env: { VERSION: '1.10' } }, warnings: [] })
  expect(readFileSync(file, 'utf8')).toContain('# * web.post_start: ')
})

test('a credential that is not set becomes a secret to choose, and one import stores those of .env', async () => {
  const compose = `name: shop
services:
  a: { image: a, environment: [URL, API_KEY, MODE], user: $SSH_PASSWORD, cap_add: ["a,b", KILL], volumes: ["./d:/d"] }
  b: { image: a, profiles: [b], volumes: ["./d:/d"] }`
  const files = { 'compose.yaml': compose, '.env': 'URL=a://b:hunter2@c\nMODE=x\nSSH_PASSWORD=hunter2' }
  const { directory, stdout } = await init(files, '.', '--format', 'json')
  const { commands, notes } = JSON.parse(stdout.replaceAll(`${directory}/`, ''))
  expect(commands).toEqual([
    'fleetctl secret import .env --stack shop',
    'fleetctl secret set API_KEY --stack shop   # API_KEY is not set; choose a value',
    'fleetctl deploy deploy.a.yaml',
    '# fleetctl deploy deploy.b.yaml   # only in profile b',
  ])
  expect(notes).toMatchObject([
    { code: 'dropped', key: 'services.a.user' },
    { code: 'dropped', key: 'services.a.cap_add.0' },
    { code: 'review', text: expect.stringContaining('a, b share a volume') },
  ])
  const file = join(directory, 'deploy.a.yaml')
  expect(stdout + readFileSync(file, 'utf8')).not.toContain('hunter2')
  expect(await readDeployFile(file)).toMatchObject({
    run: { capAdd: ['KILL'] },
    usedSecrets: ['URL', 'API_KEY', 'MODE'],
  })
})

test('writes nothing if any of the deploy files already exists', async () => {
  const { directory, code, stderr } = await init({ 'stack.yml': COMPOSE, 'deploy.web.yaml': 'mine' }, 'stack.yml')
  expect([code, stderr]).toEqual([6, expect.stringContaining('deploy.web.yaml exists already')])
  expect(readdirSync(directory)).toEqual(['deploy.web.yaml', 'stack.yml'])
  expect(readFileSync(join(directory, 'deploy.web.yaml'), 'utf8')).toBe('mine')
})

test.each([
  ['build: { context: app }', { context: 'app', args: {}, platform: [] }],
  ['build: { args: [A=1], platform: linux/arm64 }', { context: '.', args: { A: '1' }, platform: ['linux/arm64'] }],
])('accepts a deploy file with %s', async (line, build) => {
  const directory = workspace(`echo 'name: shop\n${line}' > deploy.yaml`)
  expect((await readDeployFile(directory)).build).toEqual(build)
})

test.each([
  ['build: {}\nsource: .', 'deploy.yaml:3: source: this setting cannot be used with build'],
  ['build: app', 'deploy.yaml:2: build: expected a mapping of build settings, as in "build: { context: . }"'],
  ['build: {}\nexclude: [a]', 'deploy.yaml:3: exclude: this setting cannot be used with build'],
  ['build:\n  contxt: .', 'deploy.yaml:3: unknown key build.contxt; did you mean context?'],
  ['build:\n  platform: windows/amd64', 'deploy.yaml:3: build.platform.0: expected a Linux platform'],
])('rejects the build settings %j with a specific error', async (lines, message) => {
  await expect(readDeployFile(workspace(`echo 'name: shop\n${lines}' > deploy.yaml`))).rejects.toThrow(message)
})
