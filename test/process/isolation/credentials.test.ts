import { generateKeyPairSync } from 'node:crypto'
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { describeKeyFile, formatKeyFile, generateKeyPair } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { deploy, expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'

const pem = (): string => generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()

describe.skipIf(lacks('root'))("credentials among an app's source files", () => {
  let box: Sandbox
  let host: Daemon
  beforeAll(async () => {
    box = await sandbox()
    ;[host] = await webFleet(box, 1)
  })
  afterAll(() => box.close())

  const LIST_FILES = `find . -type f -printf '%P\\n' | LC_ALL=C sort > "$FLEET_DATA/files"; exec sleep 600`
  const filesSeenBy = (app: string): string[] =>
    readFileSync(join(host.dir, 'data', app, 'files'), 'utf8')
      .trimEnd()
      .split('\n')

  const lineWith = (text: string, part: string): string => text.split('\n').find(line => line.includes(part)) ?? text

  test("deploy leaves out the fleet's keys and .env files, and warns of other credentials", async () => {
    const deployer = pem()
    expectExit(
      await host.ctl(
        'policy',
        'edit',
        '--add-deployer',
        describeKeyFile(deployer).publicKey,
        '--apps',
        'shop',
        '--groups',
        'web',
      ),
      0,
    )
    const directory = writeFiles(join(box.dir, 'shop'), {
      '.gitignore': '*.key\n.env\ndist\n',
      'dist/main.js': '',
      'ci.key': formatKeyFile(generateKeyPair(), 'passphrase'),
      'deployer.pem': deployer,
      'jwt.pem': pem(),
      '.env': 'A=1',
      'api/.env': 'A=1',
      'api/.env.production': 'A=1',
      'api/.env.example': 'A=',
      'web/.env': 'PUBLIC_URL=/',
    })
    copyFileSync(box.operatorKey, join(directory, 'operator.key'))
    copyFileSync(join(host.dir, 'node.key'), join(directory, 'dist/backup'))
    writeFileSync(join(directory, 'dist/salt'), Buffer.alloc(32, 7))

    const include = ['web/.env', 'operator.key']
    const result = await deploy(host, directory, { name: 'shop', include, run: { command: LIST_FILES } })
    expectExit(result, 0)
    await expect
      .poll(() => filesSeenBy('shop'))
      .toEqual(['.gitignore', 'api/.env.example', 'dist/main.js', 'dist/salt', 'jwt.pem', 'web/.env'])
    expect(lineWith(result.stderr, 'private key')).toContain(
      '"ci.key", "deployer.pem", "dist/backup", "operator.key": left out',
    )
    expect(lineWith(result.stderr, '"api/.env"')).toContain('".env", "api/.env", "api/.env.production": left out')
    expect(lineWith(result.stderr, 'credentials')).toContain('warning: "jwt.pem": ')
  })

  test('image build skips a private key in the source directory, and rejects a key file as the source', async () => {
    const directory = writeFiles(join(box.dir, 'tool'), { main: '', '.env': 'A=1' })
    const build = (path: string, name: string) => host.ctl('image', 'build', path, '--name', name, '--version', '1')
    const clean = await build(directory, 'tool')
    expect(clean.stderr).toMatch(/"\.env": .*credentials/)
    copyFileSync(box.operatorKey, join(directory, 'notes.txt'))
    const withKey = await build(directory, 'tool')
    expect(withKey.stdout).toBe(clean.stdout)
    expect(withKey.stderr).toContain('"notes.txt": left out')

    const alone = await build(box.operatorKey, 'key')
    expectExit(alone, 5)
    expect(alone.stderr).toContain('private key')
  })
})
