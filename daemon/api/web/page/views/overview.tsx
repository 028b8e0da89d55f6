import { useMemo } from 'preact/hooks'
import type { RolloutList } from '../../../../../protocol/index.ts'
import { conditionOf, type Fleet, NO_FILTER, select, TROUBLE } from '../fleet.ts'
import { numberOf, percent, plural, short } from '../format.ts'
import { healthParts, healthsOn } from '../health.ts'
import { useAnswer } from '../live.ts'
import { FleetMapView } from '../map.tsx'
import { HealthBar, isUnderWay, Mark, Section, Tally } from '../parts.tsx'
import { imageLink, memberLink, membersLink } from '../route.ts'
import { allRollouts, countsOf, divergenceOf } from '../summary.ts'
import { Tainted } from './divergence.tsx'
import { Promises } from './promises.tsx'
import { RolloutLine } from './rollouts.tsx'

const SHOWN = 4
const IMAGES_SHOWN = 6

/** The fleet at a glance. */
export function Overview({ fleet }: { fleet: Fleet }) {
  const counts = useMemo(() => countsOf(fleet.members.values()), [fleet])
  const rollouts = useAnswer<RolloutList>('v1/rollouts', 2_000)
  const underWay =
    rollouts.state === 'answered' ? allRollouts(rollouts.value).filter(({ phase }) => isUnderWay(phase)) : []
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
      {underWay.length > 0 && (
        <Section title="In progress">
          <ul class="cards">
            {underWay.map(status => (
              <RolloutLine key={`${status.group}/${status.app}`} fleet={fleet} status={status} />
            ))}
          </ul>
        </Section>
      )}
      <Attention fleet={fleet} />
      <Promises />
      <Section title="Zones and groups">
        <FleetMapView fleet={fleet} />
      </Section>
      <Layers fleet={fleet} />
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

/** The images that each layer runs across the fleet. */
function Layers({ fleet }: { fleet: Fleet }) {
  const layers = useMemo(() => divergenceOf(fleet), [fleet])
  if (layers.length === 0) return null
  return (
    <Section title="What runs" aside={<a href="#/divergence">compare with the targets</a>}>
      {layers.map(({ layer, members, images }) => (
        <div key={layer} class="layer">
          <h3>
            {layer} <span class="quiet">{images.length === 1 ? 'the same everywhere' : `${images.length} images`}</span>
          </h3>
          <table class="plain shares">
            <tbody>
              {images.slice(0, IMAGES_SHOWN).map(({ digest, version, count }) => (
                <tr key={digest}>
                  <th scope="row">
                    {digest === null ? version : <a href={imageLink(digest)}>{version}</a>}{' '}
                    <code class="wide">{digest === null ? '' : short(digest)}</code>
                  </th>
                  <td class="grow">
                    <HealthBar
                      label={version}
                      parts={healthParts([...healthsOn(fleet, { digest, layer }).values()], members)}
                    />
                  </td>
                  <td class="number">{numberOf(count)}</td>
                  <td class="number quiet">{percent(count, members)}</td>
                </tr>
              ))}
            </tbody>
          </table>
          {images.length > IMAGES_SHOWN && <p class="quiet">and {images.length - IMAGES_SHOWN} more images</p>}
        </div>
      ))}
      <p class="quiet">Green means running and passing every check. An app without checks is green while it runs.</p>
    </Section>
  )
}
