import type { ImageList, ImagePeers, ImageView } from '../../../../../protocol/index.ts'
import type { Fleet } from '../fleet.ts'
import { bytesOf, plural, short } from '../format.ts'
import { useAnswer } from '../live.ts'
import { Answered, Progress, Section, Table } from '../parts.tsx'
import { imageLink, memberLink } from '../route.ts'

/** Lists the images that this daemon has stored or is fetching, and how many members run each image. */
export function ImagesView({ fleet }: { fleet: Fleet }) {
  const answer = useAnswer<ImageList>('v1/images', 2_000)
  return (
    <>
      <h1>Images</h1>
      <Answered answer={answer}>
        {({ images }) =>
          images.length === 0 ? (
            <p class="quiet">
              This daemon has no images. <code>fleetctl image build</code> makes one.
            </p>
          ) : (
            <ul class="cards">
              {images.map(image => (
                <li class="card" key={image.digest}>
                  <div class="between">
                    <a href={imageLink(image.digest)}>
                      <b>
                        {image.name}:{image.version}
                      </b>
                    </a>
                    <code>{short(image.digest)}</code>
                  </div>
                  <Held image={image} />
                  <p class="quiet">
                    {image.kind} · {bytesOf(image.size)} · {image.endorsed ? 'signed by a publisher' : 'not signed'} ·
                    run by {plural(runBy(fleet, image.digest), 'member')}
                  </p>
                </li>
              ))}
            </ul>
          )
        }
      </Answered>
    </>
  )
}

function Held({ image }: { image: ImageView }) {
  return (
    <>
      <Progress
        part={image.chunks === 0 ? 1 : image.held / image.chunks}
        label={`Chunks of ${image.name} stored on this host`}
      />
      <p class="quiet">
        {image.held} of {plural(image.chunks, 'chunk')} here
      </p>
    </>
  )
}

const runBy = (fleet: Fleet, digest: string): number => {
  let count = 0
  for (const { layers } of fleet.members.values()) if (layers.some(layer => layer.digest === digest)) count += 1
  return count
}

/** One image's details and its transfers to and from peers. */
export function Image({ fleet, digest }: { fleet: Fleet; digest: string }) {
  const images = useAnswer<ImageList>('v1/images', 2_000)
  const peers = useAnswer<ImagePeers>(`v1/images/${encodeURIComponent(digest)}/peers`, 2_000)
  const running = runBy(fleet, digest)
  const image = images.state === 'answered' ? images.value.images.find(each => each.digest === digest) : undefined
  return (
    <>
      <h1>{image === undefined ? short(digest) : `${image.name}:${image.version}`}</h1>
      <p>{running === 0 ? 'No member runs it' : `${plural(running, 'member')} run${running === 1 ? 's' : ''} it`}</p>
      <Answered answer={images}>
        {() =>
          image === undefined ? (
            <p class="quiet">This daemon does not have this image.</p>
          ) : (
            <>
              <Held image={image} />
              <dl>
                <dt>Digest</dt>
                <dd>
                  <code>{image.digest}</code>
                </dd>
                <dt>Kind, size</dt>
                <dd>
                  {image.kind}, {bytesOf(image.size)}
                </dd>
                <dt>Signed</dt>
                <dd>{image.endorsed ? 'by a publisher' : 'no'}</dd>
              </dl>
            </>
          )
        }
      </Answered>
      <Section title="Transfers">
        <Answered answer={peers}>
          {({ peers }) =>
            peers.length === 0 ? (
              <p class="quiet">No peer offers this image, and this daemon has not transferred it since it started.</p>
            ) : (
              <Table columns={['Peer', { name: 'Received', class: 'number' }, { name: 'Sent', class: 'number' }, '']}>
                {peers.map(({ node, name, bytes, sent, offers, banned }) => (
                  <tr key={node}>
                    <th scope="row">
                      <a href={memberLink(node)}>{name}</a>
                    </th>
                    <td class="number">{bytesOf(bytes)}</td>
                    <td class="number">{bytesOf(sent)}</td>
                    <td>
                      {banned ? (
                        <span class="problem">banned for sending corrupt data</span>
                      ) : offers ? (
                        'offers it'
                      ) : (
                        ''
                      )}
                    </td>
                  </tr>
                ))}
              </Table>
            )
          }
        </Answered>
      </Section>
    </>
  )
}
