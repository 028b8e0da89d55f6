import type { Divergence, Hotfixes } from '../../../../../protocol/index.ts'
import { runningName } from '../../../../../protocol/rollouts/system.ts'
import type { Fleet } from '../fleet.ts'
import { ageOf, numberOf, plural, short } from '../format.ts'
import { healthParts, healthsOn, offTarget, type Part } from '../health.ts'
import { useAnswer, useNow } from '../live.ts'
import { Answered, HealthBar, Section, Table } from '../parts.tsx'
import { imageLink, memberLink, membersLink } from '../route.ts'

type Layer = Divergence['layers'][number]
type Ran = Pick<Layer['running'][number], 'digest' | 'version'>

/** Compares what members run with their groups' target images, and shows image age and manual changes. */
export function DivergenceView({ fleet }: { fleet: Fleet }) {
  const answer = useAnswer<Divergence>('v1/divergence', 5_000)
  const hotfixes = useAnswer<Hotfixes>('v1/hotfixes', 10_000)
  return (
    <>
      <h1>Divergence</h1>
      <Answered answer={answer}>
        {({ layers, unknown }) => (
          <>
            {(unknown.length === 0 || countDiverged(layers) > 0) && <p>{inOneSentence(layers)}</p>}
            {unknown.map(group => (
              <p class="problem" key={group}>
                The ledger of group {group} could not be read, so its target image is unknown.
              </p>
            ))}
            {layers.map(layer => (
              <LayerDivergence key={`${layer.group} ${layer.layer}`} fleet={fleet} {...layer} />
            ))}
          </>
        )}
      </Answered>
      <Section title="Changed by hand">
        <Answered answer={hotfixes}>{found => <HotfixTable {...found} />}</Answered>
        <Tainted fleet={fleet} />
      </Section>
    </>
  )
}

const countDiverged = (layers: readonly Layer[]): number =>
  new Set(layers.flatMap(({ stragglers }) => stragglers.map(({ node }) => node))).size

function inOneSentence(layers: readonly Layer[]): string {
  const diverged = countDiverged(layers)
  if (layers.length === 0) return 'No member has any layers.'
  const hasUnselected = layers.some(({ unselected = 0 }) => unselected > 0)
  if (diverged === 0)
    return `Every member runs its target image${hasUnselected ? ', or was not selected for the rollout' : ''}.`
  return `${plural(diverged, 'member')} ${diverged === 1 ? 'runs' : 'run'} an image other than the target.`
}

function LayerDivergence({ fleet, group, layer, wanted, running, stragglers, wholeHost }: Layer & { fleet: Fleet }) {
  const nameOf = (image: Ran): string => runningName({ ...image, wholeHost })
  const now = useNow()
  const nodes = running.reduce((sum, each) => sum + each.nodes, 0)
  const aged = (since: number | null): string => (since === null ? '' : ageOf(now - since))
  const partsOf = (digest: string | null): Part[] => {
    const isWanted = digest === (wanted?.digest ?? digest)
    const healths = [...healthsOn(fleet, { digest, layer, group }).values()]
    return healthParts(isWanted ? healths : healths.map(offTarget), nodes)
  }
  return (
    <Section title={`${group}, layer ${layer}`}>
      <p class="quiet">
        {wanted === null ? (
          'No rollout has set a target yet.'
        ) : (
          <>
            The target is <a href={imageLink(wanted.digest)}>{wanted.version ?? short(wanted.digest)}</a>
          </>
        )}
      </p>
      <Table
        columns={[
          'Runs',
          { name: 'Members', class: 'grow' },
          { name: '', class: 'number' },
          { name: 'Rolled out', class: 'number' },
        ]}
      >
        {running.map(({ digest, version, nodes: count, since }) => (
          <tr key={digest}>
            <th scope="row">
              {digest === null ? (
                nameOf({ digest, version })
              ) : (
                <a href={imageLink(digest)}>{version ?? short(digest)}</a>
              )}
            </th>
            <td>
              <HealthBar label={nameOf({ digest, version })} parts={partsOf(digest)} />
            </td>
            <td class="number">{numberOf(count)}</td>
            <td class="number">{aged(since) && `${aged(since)} ago`}</td>
          </tr>
        ))}
      </Table>
      {stragglers.length > 0 && <Stragglers stragglers={stragglers} nameOf={nameOf} aged={aged} />}
    </Section>
  )
}

/** The maximum number of diverged members that are listed. */
const LISTED = 100

function Stragglers(props: {
  stragglers: Layer['stragglers']
  nameOf: (image: Ran) => string
  aged: (since: number | null) => string
}) {
  const { stragglers, nameOf, aged } = props
  return (
    <>
      <h3>Diverged</h3>
      <Table columns={['Member', 'Runs', 'For', 'Because']}>
        {stragglers.slice(0, LISTED).map(({ node, name, digest, version, since, reason, remedy }) => (
          <tr key={node}>
            <th scope="row">
              <a href={memberLink(node)}>{name}</a>
            </th>
            <td>{nameOf({ digest, version })}</td>
            <td>{aged(since) || 'not known'}</td>
            <td class="payload">
              {reason} {remedy !== undefined && <code>{remedy}</code>}
            </td>
          </tr>
        ))}
      </Table>
      {stragglers.length > LISTED && <p class="quiet">and {numberOf(stragglers.length - LISTED)} more</p>}
    </>
  )
}

function HotfixTable({ hotfixes, silent }: Hotfixes) {
  const now = useNow()
  return (
    <>
      {hotfixes.length === 0 ? (
        <p class="quiet">No member is open for a hotfix.</p>
      ) : (
        <Table columns={['Member', 'Layer', 'Hotfix', 'Ends']}>
          {hotfixes.map(({ node, name, layer, mark }) => (
            <tr key={`${node} ${layer}`}>
              <th scope="row">
                <a href={memberLink(node)}>{name}</a>
              </th>
              <td>{layer}</td>
              <td>{mark.reason}</td>
              <td>{mark.due > now ? `in ${ageOf(mark.due - now)}` : 'as soon as the disruption budget allows'}</td>
            </tr>
          ))}
        </Table>
      )}
      {silent.map(({ node, name }) => (
        <p key={node}>
          <a href={memberLink(node)}>{name}</a> has a hotfix, but does not answer.
        </p>
      ))}
    </>
  )
}

/** Shows how many members are tainted: marked for replacement because of a manual change or their age. */
export function Tainted({ fleet }: { fleet: Fleet }) {
  let count = 0
  for (const { taint } of fleet.members.values()) if (taint.length > 0) count += 1
  if (count === 0) return null
  return (
    <p>
      <a href={membersLink({ text: 'tainted' })}>{plural(count, 'member')}</a> {count === 1 ? 'is' : 'are'} tainted and
      will be replaced.
    </p>
  )
}
