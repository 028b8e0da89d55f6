import type { AppView, Result } from '../../../../../../protocol/index.ts'
import { Private } from '../../access.tsx'
import { bytesOf, numberOf, plural, printable, stampOf } from '../../format.ts'
import { useAnswer } from '../../live.ts'
import { Answered, Section, Table } from '../../parts.tsx'

/** Listing asks every host of the group, so it is polled slowly, and when a host reports a new snapshot. */
const POLL_MS = 60_000
const SHOWN = 8

const REASONS: Readonly<Record<string, string>> = {
  schedule: 'on schedule',
  manual: 'on request',
  deploy: 'before a deploy',
  restore: 'before a restore',
}

/** Renders nothing for an app that has neither data nor snapshots. */
export function Snapshots({ app }: { app: AppView }) {
  if (app.data === undefined && app.hosts.every(({ snapshots }) => snapshots === undefined)) return null
  const command = `fleetctl data list ${app.app} --group ${app.group}`
  return (
    <Section title="Snapshots">
      <Private command={command}>
        <List app={app} command={command} />
      </Private>
    </Section>
  )
}

function List({ app: { app, group, hosts }, command }: { app: AppView; command: string }) {
  const refreshOn = Math.max(0, ...hosts.map(({ snapshots }) => snapshots?.at ?? 0))
  const path = `v1/data/${encodeURIComponent(group)}?${new URLSearchParams({ app })}`
  const answer = useAnswer<Result<'GET /v1/data/:group'>>(path, POLL_MS, { refreshOn })
  if (answer.state === 'refused' && answer.code === 'not-found')
    return <p class="quiet">This daemon is too old to take snapshots.</p>
  return (
    <Answered answer={answer}>
      {({ repositories, unreachable }) => {
        const all = repositories
          .flatMap(({ snapshots, isDamaged }) => snapshots.map(snapshot => ({ ...snapshot, isDamaged })))
          .sort((a, b) => b.at - a.at)
        const columns = [
          'Time',
          { name: 'Taken', class: 'wide' },
          { name: 'Release', class: 'wide' },
          'Size',
          'Held by',
        ]
        return (
          <>
            {all.length === 0 && <p class="quiet">Its data has no snapshots.</p>}
            {all.length > 0 && (
              <Table columns={columns}>
                {all.slice(0, SHOWN).map(({ id, at, reason, release, bytes, hosts, isOffsite, isDamaged }) => (
                  <tr key={id}>
                    <td class="time">{stampOf(at)}</td>
                    <td class="wide">{REASONS[reason] ?? reason}</td>
                    <td class="wide">{printable(release ?? '')}</td>
                    <td class="time">{bytesOf(bytes)}</td>
                    <td class="payload">
                      {[...hosts.map(({ name }) => name), ...(isOffsite ? ['offsite'] : [])].join(', ')}
                      {isDamaged && <span class="problem"> damaged</span>}
                    </td>
                  </tr>
                ))}
              </Table>
            )}
            {all.length > SHOWN && (
              <p class="quiet">
                <code>{command}</code> lists {numberOf(all.length - SHOWN)} more.
              </p>
            )}
            {unreachable.length > 0 && (
              <p class="quiet">{plural(unreachable.length, 'host')} did not answer, and may hold more.</p>
            )}
          </>
        )
      }}
    </Answered>
  )
}
