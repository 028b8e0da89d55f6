import { useMemo } from 'preact/hooks'
import { conditionOf, type Fleet, NO_FILTER, select, TROUBLE } from '../fleet.ts'
import { numberOf, plural } from '../format.ts'
import { FleetMapView } from '../map.tsx'
import { Mark, Section, Tally } from '../parts.tsx'
import { memberLink, membersLink } from '../route.ts'
import { countsOf } from '../summary.ts'
import { Tainted } from './divergence.tsx'
import { Promises } from './promises.tsx'

const SHOWN = 4

/** The fleet's hosts at a glance. */
export function Overview({ fleet }: { fleet: Fleet }) {
  const counts = useMemo(() => countsOf(fleet.members.values()), [fleet])
  return (
    <>
      <h1>{plural(fleet.members.size, 'member')}</h1>
      <Tally counts={counts} />
      <Tainted fleet={fleet} />
      {fleet.members.size === 1 && (
        <p class="why">
          This is the only member. <code>fleetctl invite --group GROUP</code> prints a token; on the next host,{' '}
          <code>fleetd --join TOKEN</code> brings it in.
        </p>
      )}
      <Attention fleet={fleet} />
      <Promises />
      <Section title="Zones and groups">
        <FleetMapView fleet={fleet} />
      </Section>
    </>
  )
}

function Attention({ fleet }: { fleet: Fleet }) {
  const troubled = useMemo(() => select(fleet, { ...NO_FILTER, condition: TROUBLE }, 'condition'), [fleet])
  if (troubled.length === 0) return null
  return (
    <Section title="Needs attention">
      <ul class="attention">
        {troubled.slice(0, SHOWN).map(member => {
          const condition = conditionOf(member)
          return (
            <li key={member.id}>
              <Mark condition={condition} /> <a href={memberLink(member.id)}>{member.name}</a>{' '}
              <span class="quiet">
                {member.status === 'alive' ? member.reason || 'a layer failed' : member.status} · {member.zone} ·{' '}
                {member.group}
              </span>
            </li>
          )
        })}
      </ul>
      {troubled.length > SHOWN && (
        <p>
          and <a href={membersLink({ condition: TROUBLE })}>{numberOf(troubled.length - SHOWN)} more</a>
        </p>
      )}
    </Section>
  )
}
