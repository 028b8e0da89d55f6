import { execFile } from 'node:child_process'
import { cpSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { ROOT } from '../../packaging/project.ts'
import { sandbox } from '../support/daemons.ts'
import { freePort } from '../support/ports.ts'

/**
 * Starts the `fleetd` in `bin`, and deploys examples/hello on a free port with the `fleetctl` in `bin`. Returns the
 * app's HTTP response and the path of the daemon's executable.
 */
export async function deployHello(bin: string): Promise<{ answer: string; executable: string }> {
  const box = await sandbox()
  try {
    const app = join(box.dir, 'hello')
    const port = String(await freePort())
    cpSync(join(ROOT, 'examples/hello'), app, { recursive: true })
    writeFileSync(join(app, 'deploy.yaml'), readFileSync(join(app, 'deploy.yaml'), 'utf8').replaceAll('8080', port))
    const daemon = await box.start({ name: 'alone', init: true, program: join(bin, 'fleetd') })
    const args = ['--api', `unix:${daemon.socket}`, '--key', box.operatorKey, 'deploy', app]
    const env = { ...process.env, XDG_CACHE_HOME: join(box.dir, 'cache') }
    await promisify(execFile)(join(bin, 'fleetctl'), args, { cwd: box.dir, env })
    const answer = await (await fetch(`http://127.0.0.1:${port}/`)).text()
    return { answer, executable: readlinkSync(`/proc/${daemon.process.pid}/exe`) }
  } finally {
    await box.close()
  }
}

/** A 32-bit ARM shared library, which stands in for a binary of another architecture. */
export const ARM_BINARY = join(ROOT, 'node_modules/classic-level/prebuilds/linux-arm/classic-level.armv7.node')

/** Looks like an armhf Node binary of `version`, but cannot be run. */
export const fakeArmBinary = (version: string): Buffer =>
  Buffer.concat([readFileSync(ARM_BINARY), Buffer.from(`node.js/v${version}\0`)])

/** Writes a fake `dir`/node with its licence. */
export function fakeArmNode(dir: string, version: string): string {
  writeFileSync(join(dir, 'node'), fakeArmBinary(version))
  writeFileSync(join(dir, 'LICENSE'), 'Node.js: the licence of this test\n')
  return join(dir, 'node')
}
