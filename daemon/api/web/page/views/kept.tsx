import type { DriftReportView, EvidenceList, LayerDrift, Why } from '../../../../../protocol/index.ts'
import { Private } from '../access.tsx'
import { ageOf, bytesOf, keysOf, plural, stampOf } from '../format.ts'
import { useAnswer, useNow } from '../live.ts'
import { Answered, Section, Table } from '../parts.tsx'
import { auditLink } from '../route.ts'

/**
 * Shows a member's image age, drift and taints. The causes of the taints are fetched only on mount, because finding
 * them reads the whole audit log. Remount the component when the member's image changes.
 */
export function Kept({ node, name }: { node: string; name: string }) {
  const of = encodeURIComponent(node)
  const kept = useAnswer<DriftReportView>(`v1/drift?node=${of}`, 10_000)
  const evidence = useAnswer<EvidenceList>(`v1/evidence?node=${of}`, 30_000)
  return (
    <>
      <Section title="Drift">
        <Answered answer={kept}>
          {({ layers }) =>
            layers.length === 0 ? (
              <p class="quiet">There is nothing to compare.</p>
            ) : (
              layers.map(layer => <Layer key={layer.layer} {...layer} />)
            )
          }
        </Answered>
      </Section>
      <Section title="Causes">
        <Private command={`fleetctl why ${name}`}>
          <CausesOf node={node} />
        </Private>
      </Section>
      {evidence.state === 'answered' && evidence.value.evidence.length > 0 && <Evidence {...evidence.value} />}
    </>
  )
}

function Layer({ layer, image, since, until, marks, compared }: LayerDrift) {
  const now = useNow()
  if (image === null)
    return (
      <p>
        <b>{layer}</b> has no image yet.
      </p>
    )
  return (
    <div class="layer">
      <p>
        <b>{layer}</b>
        {since !== null && ` is ${ageOf(now - since)} old`}
        {until !== null && ` and will be replaced ${until > now ? `in ${ageOf(until - now)}` : 'now'}`}
        {(since !== null || until !== null) && '; '}
        {comparison(compared, now)}
      </p>
      {compared !== null && compared.differences.length > 0 && (
        <ul>
          {compared.differences.map(({ path, what }, at) => (
            <li key={at}>
              <code>{path}</code> <span class="quiet">{what}</span>
            </li>
          ))}
        </ul>
      )}
      {marks.map(({ why, reason, at, due }) => (
        <p class="problem" key={`${why} ${at}`}>
          Tainted ({why}) {ageOf(now - at)} ago: {reason}
          {due > now && `; replaced in ${ageOf(due - now)}`}
        </p>
      ))}
    </div>
  )
}

function comparison(compared: LayerDrift['compared'], now: number): string {
  if (compared === null) return 'the layer has not been checked for drift yet'
  const { error, total, files, bytes, at } = compared
  if (error !== null) return `the drift check failed: ${error}`
  const found =
    total === 0 ? 'the layer matches its image' : `the layer differs from its image in ${plural(total, 'place')}`
  return `${found} (${plural(files, 'file')}, ${bytesOf(bytes)}, looked at ${at > now - 1_000 ? 'now' : `${ageOf(now - at)} ago`})`
}

function CausesOf({ node }: { node: string }) {
  const why = useAnswer<Why>(`v1/why/${encodeURIComponent(node)}`)
  return (
    <>
      <Answered answer={why}>{({ causes }) => <Causes causes={causes} />}</Answered>
      <p>
        <a href={auditLink(node)}>Its audit log</a>
      </p>
    </>
  )
}

function Causes({ causes }: { causes: Why['causes'] }) {
  if (causes.length === 0) return <p class="quiet">The audit log has no replacements or taints.</p>
  return (
    <>
      {causes.map(({ layer, steps }) => (
        <ol class="causes" key={layer}>
          {steps.map(({ seq, at, text, by }, index) => (
            <li key={seq}>
              {index > 0 && <span class="quiet">because </span>}
              {text}{' '}
              <span class="quiet">
                {by !== '' && `by ${keysOf(by)}, `}
                {stampOf(at)}
              </span>
            </li>
          ))}
        </ol>
      ))}
    </>
  )
}

function Evidence({ evidence }: EvidenceList) {
  const now = useNow()
  return (
    <Section title="Evidence">
      <Table columns={['Ran', 'Replaced', 'Because', 'To read it']}>
        {evidence.map(({ digest, layer, version, at, reason }) => (
          <tr key={digest}>
            <th scope="row">{version ?? layer}</th>
            <td>{ageOf(now - at)} ago</td>
            <td>{reason}</td>
            <td>
              <code>fleetctl evidence get {digest.slice(0, 8)}</code>
            </td>
          </tr>
        ))}
      </Table>
    </Section>
  )
}
