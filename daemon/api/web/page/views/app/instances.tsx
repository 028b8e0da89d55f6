import { useState } from 'preact/hooks'
import type { AppHost, AppUsage, AppView, Placement, UsageView } from '../../../../../../protocol/index.ts'
import type { Fleet } from '../../fleet.ts'
import { ageOf, bytesOf, coresOf, numberOf, plural, printable, releaseOf } from '../../format.ts'
import { appHealthOf, HEALTH_STYLES, healthParts } from '../../health.ts'
import { Bar, HealthWord, Legend, Section, Table } from '../../parts.tsx'
import { memberLink } from '../../route.ts'

/** How many hosts are shown at first, and how many more with each press of the button. */
const SHOWN = { first: 10, more: 50 }
/** With more hosts than this, a bar sums them up. */
const FEW_HOSTS = 5

const COLUMNS = [
  'Host',
  'State',
  'Release',
  { name: 'Zone', class: 'wide' },
  ...['Processor', 'Memory', 'Restarts'].map(name => ({ name, class: 'number wide' })),
]

/** The hosts of an app, worst first, with what it uses on each. */
export function Instances({ fleet, app, usage }: { fleet: Fleet; app: AppView; usage: UsageView | undefined }) {
  const { hosts, placement, group } = app
  const [most, setMost] = useState(SHOWN.first)
  const healths = new Map(hosts.map(host => [host, appHealthOf(fleet, app, host)]))
  const rank = (host: AppHost): number =>
    HEALTH_STYLES[healths.get(host)!].kind === 'bad' ? 0 : host.problem === null ? 2 : 1
  const shown = hosts.toSorted((a, b) => rank(a) - rank(b)).slice(0, most)
  const parts = healthParts([...healths.values()])
  return (
    <Section title="Instances" aside={placement && <span class="quiet payload">{placementText(placement)}</span>}>
      {hosts.length > FEW_HOSTS && (
        <div class="summary">
          <Bar label={`${app.app} in ${group}`} parts={parts} />
          <Legend parts={parts} />
        </div>
      )}
      {hosts.length === 0 && <p class="quiet">No host runs it.</p>}
      {hosts.length > 0 && (
        <Table columns={COLUMNS}>
          {shown.map(host => (
            <>
              <tr key={host.node}>
                <th scope="row">
                  <a href={memberLink(host.node)}>{host.name}</a>
                </th>
                <td>
                  <HealthWord health={healths.get(host)!} />
                </td>
                <td class="payload">{host.digest !== null && releaseOf(app.app, { ...host, digest: host.digest })}</td>
                <td class="wide">{fleet.members.get(host.node)?.zone}</td>
                <Figures used={usage?.hosts.find(({ node }) => node === host.node)?.apps[0]} />
              </tr>
              {[host.problem ?? [], host.warnings ?? []].flat().map(text => (
                <tr key={text} class="detail">
                  <td colSpan={COLUMNS.length}>{printable(text)}</td>
                </tr>
              ))}
            </>
          ))}
        </Table>
      )}
      {hosts.length > most && (
        <button type="button" onClick={() => setMost(most + SHOWN.more)}>
          Show more of the {numberOf(hosts.length)} hosts
        </button>
      )}
    </Section>
  )
}

function Figures({ used }: { used: AppUsage | undefined }) {
  return (
    <>
      <td class="number wide">{used && coresOf(used.cpuCores)}</td>
      <td class="number wide">
        {used && bytesOf(used.memoryBytes)}
        {used?.memoryLimitBytes != null && <span class="quiet"> of {bytesOf(used.memoryLimitBytes)}</span>}
      </td>
      <td class="number wide">{used?.restarts}</td>
    </>
  )
}

function placementText({ replicas, hosts, tags, failover, exclusive }: Placement): string {
  const moves = failover === null ? 'never' : failover < 1_000 ? 'at once' : `after ${ageOf(failover)}`
  return [
    replicas === null
      ? hosts.length === 0 && 'every host'
      : plural(replicas, exclusive ? 'exclusive replica' : 'replica'),
    hosts.length > 0 && `${replicas === null ? 'on' : 'among'} ${hosts.join(', ')}`,
    tags.length > 0 && `with ${tags.map(pair => pair.join('=')).join(' ')}`,
    replicas !== null && `· failover ${moves}`,
  ]
    .filter(Boolean)
    .join(' ')
}
