import type { LedgerView } from '../../protocol/index.ts'
import type { Daemon, DaemonOptions, Sandbox } from './daemons.ts'
import { eventually } from './wait.ts'

/** Waits until a quorum read on `from` shows the wanted voters or voter count. Returns the voters' sorted names. */
export function votersBecome(from: Daemon, wanted: number | readonly Daemon[], group = 'web'): Promise<string[]> {
  const names = typeof wanted === 'number' ? undefined : wanted.map(({ name }) => name).sort()
  let seen: string[] = []
  return eventually(
    `${from.name} to see the voters of ${group} become ${names ?? wanted}`,
    async () => {
      seen = (await from.json<LedgerView>('ledger', 'show', group)).voters.map(({ name }) => name).sort()
      return (names === undefined ? seen.length === wanted : seen.join() === names.join()) && seen
    },
    { seconds: 60, everyMs: 300, seen: () => seen },
  )
}

/** Starts a member of group web that joins through `via`. */
export async function addHost(box: Sandbox, via: Daemon, options: DaemonOptions): Promise<Daemon> {
  const { token } = await via.json<{ token: string }>('invite')
  return box.start({ group: 'web', join: [token], ...options })
}

export async function terminate(...daemons: readonly Daemon[]): Promise<void> {
  for (const daemon of daemons) daemon.kill('SIGKILL')
  await Promise.all(daemons.map(daemon => daemon.exited()))
}
