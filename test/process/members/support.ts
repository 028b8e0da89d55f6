import { millis, parseToken } from '../../../protocol/index.ts'
import type { Daemon } from '../../support/daemons.ts'
import { membersAt } from '../../support/http.ts'
import { eventually } from '../../support/wait.ts'

/** Waits until the daemon lists exactly these members, each as `name:status`. */
export async function lists(daemon: Daemon, ...wanted: string[]): Promise<void> {
  let seen: string[] = []
  await eventually(
    `${daemon.name} to list ${wanted}`,
    async () => {
      const members = await membersAt(daemon)
      seen = members.map(({ name, status }) => `${name}:${status}`).sort()
      return seen.join() === wanted.join()
    },
    { seen: () => seen, everyMs: 200 },
  )
}

/** The findings of `fleetctl doctor` for one check, each as one line. */
export async function findings(daemon: Daemon, check: string): Promise<string> {
  const { stdout } = await daemon.ctl('--format', 'json', 'doctor')
  const all = (JSON.parse(stdout) as { findings: Record<string, string>[] }).findings
  return all.flatMap(each => (each.check === check ? [`${each.what} | ${each.mend} | ${each.run}`] : [])).join('\n')
}

export const invite = async (daemon: Daemon, ttl = '1h'): Promise<string> =>
  (await daemon.json<{ token: string }>('invite', '--ttl', ttl)).token

export async function stop(daemon: Daemon, signal: NodeJS.Signals): Promise<void> {
  daemon.kill(signal)
  await daemon.exited()
}

export const expiryOf = (token: string): Promise<unknown> =>
  eventually('the invite to expire', () => Date.now() > parseToken(token, millis(0)).invite.body.expires)
