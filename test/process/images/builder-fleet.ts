import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { untilAlive, writeFiles } from '../deploy/fleet.ts'

export const SLOW = ['--upload-limit', '64KiB']

/** Starts hosts n0 and n1 in group web, and a host `builder` that builds their images but runs no app. */
export async function builderFleet(box: Sandbox, flags: string[]) {
  const layers = { app: { driver: 'process', command: ['sleep', '3600'] } }
  const [n0, n1] = (await box.fleet(2, () => ({ group: 'web', layers }))) as [Daemon, Daemon]
  const { token } = await n0.json<{ token: string }>('invite')
  let builder = await box.start({ name: 'builder', group: 'ci', join: [token], flags })
  const untilJoined = () => Promise.all([untilAlive(builder, 3), untilAlive(n0, 3)])
  const status = () => n0.json<{ phase: string; reason: string }>('rollout', 'status')
  await untilJoined()
  return {
    n0,
    n1,
    status,
    builder: () => builder,
    source: (name: string, bytes: number): string =>
      writeFiles(join(box.dir, name), { data: randomBytes(bytes).toString('base64') }),
    untilDone: () => eventually('the rollout to end', async () => (await status()).phase === 'done', { seconds: 40 }),
    untilMissing: () => eventually('the status to say so', async () => /no live member/.test((await status()).reason)),
    async killBuilder() {
      builder.kill('SIGKILL')
      await builder.exited()
    },
    async restartBuilder(next: string[]) {
      builder = await builder.restart({ flags: next })
      await untilJoined()
    },
  }
}
