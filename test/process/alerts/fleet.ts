import { expect } from 'vitest'
import type { AlertChange, AlertMessage, NotifyFormat } from '../../../protocol/index.ts'
import { type Receiver, startReceiver } from '../../daemon/alerts/receivers.ts'
import type { Daemon, DaemonOptions, Sandbox } from '../../support/daemons.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { addressOf, untilAlive } from '../deploy/fleet.ts'

/** Starts hosts n0, n1, ... with invites for their groups, so that each may hold that group's secrets. */
export async function admittedFleet(box: Sandbox, options: readonly Partial<DaemonOptions>[]) {
  const hosts: Daemon[] = []
  for (const [at, { group = 'web', ...more }] of options.entries()) {
    const invite = await hosts[0]?.json<{ token: string }>('invite', '--group', group)
    const entry = invite === undefined ? { init: true } : { join: [invite.token] }
    const listen = [`${addressOf(at)}:${await freePort()}`]
    hosts.push(await box.start({ name: `n${at}`, group, listen, ...entry, ...more }))
  }
  await untilAlive(hosts[0]!, hosts.length)
  return hosts as [Daemon, ...Daemon[]]
}

export async function addReceiver(through: Daemon, format: NotifyFormat, ...flags: string[]): Promise<Receiver> {
  const receiver = await startReceiver(format)
  const added = await through.json<{ signingSecret?: string }>('notify', 'add', receiver.url, '--as', format, ...flags)
  receiver.signingSecret = added.signingSecret ?? ''
  return receiver
}

/** Every change that a JSON receiver has got, with its time of arrival. */
export const changesAt = ({ messages }: Receiver): (AlertChange & { arrivedAt: number })[] =>
  messages.flatMap(({ raw, at }) => (JSON.parse(raw) as AlertMessage).alerts.map(each => ({ ...each, arrivedAt: at })))

export const untilChange = (receiver: Receiver, wanted: Partial<AlertChange>) =>
  eventually(
    `the alert ${JSON.stringify(wanted)}`,
    () => changesAt(receiver).find(each => expect.objectContaining(wanted).asymmetricMatch(each)),
    { seconds: 120, seen: () => changesAt(receiver).map(({ status, summary }) => `${status}: ${summary}`) },
  )

export function expectNoRepeats(receiver: Receiver): void {
  const changes = changesAt(receiver).map(({ id, status }) => `${id} ${status}`)
  expect(changes).toEqual([...new Set(changes)])
}
