import { count, oneOf, pair } from '../input/values.ts'
import type { Group } from '../spec.ts'
import {
  imageDiff,
  imageFetch,
  imageGc,
  imageInspect,
  imageList,
  imagePeers,
  imagePin,
  imageRemove,
  imageVerify,
} from './store.ts'

export const IMAGE: Group = {
  name: 'image',
  summary: 'Build and manage images (specify name:version or digest prefix)',
  commands: [
    {
      usage: 'build <path>',
      summary: 'Build an image from a directory, archive or file, then upload and sign it',
      flags: [
        { flags: '--name <name>', help: 'name of the image', required: true },
        { flags: '--version <version>', help: 'version of the image', required: true },
        {
          flags: '--kind <kind>',
          help: 'image kind: "tree" (default for a directory) or "file"; a tree can also be built from a tar, a zip or a single executable',
          parse: oneOf('tree', 'file'),
        },
        { flags: '--label <key=value>', help: 'store this label in the image (repeatable)', parse: pair },
        {
          flags: '--provenance <file>',
          help: 'a JSON file that describes the build: configRevision, appRevision, dependencies, builder, source',
        },
        {
          flags: '--requires <layer=image>',
          help: 'install the new image on a host only once its LAYER runs IMAGE (repeatable)',
          parse: pair,
        },
        { flags: '--barrier', help: 'make hosts on older images install this one before any later image' },
        { flags: '--irreversible', help: 'never roll back from this image automatically, even if its rollout fails' },
      ],
      example: `fleetctl image build ./shop --name shop --version v1
    prints the digest; the same directory gives the same digest on any host`,
      load: async () => (await import('./index.ts')).imageBuild,
    },
    {
      usage: 'sign <image>',
      summary: "Sign an image that was pushed to a member's registry or built through the API",
      example: `fleetctl image sign shop:v1
    needs a publisher's key, and prints the digest that it signed`,
      load: async () => (await import('./index.ts')).imageSign,
    },
    {
      usage: 'list',
      summary: 'List the images that this daemon has or is fetching',
      example: 'fleetctl image list',
      load: async () => imageList,
    },
    {
      usage: 'inspect <image>',
      summary: "Show an image's manifest, provenance and signatures",
      example: 'fleetctl image inspect shop:v1',
      load: async () => imageInspect,
    },
    {
      usage: 'diff <image> <newer>',
      summary: 'List the files that differ between two local images, and estimate the download',
      example: `fleetctl image diff shop:v1 shop:v2
    reads both images in full, and computes the patch that a host would receive`,
      load: async () => imageDiff,
    },
    {
      usage: 'fetch <image>',
      summary: 'Download an image from the peers that have it',
      example: `fleetctl image fetch shop:v1
    an interrupted download resumes; give the full digest for an image that this host does not know yet`,
      load: async () => imageFetch,
    },
    {
      usage: 'verify <image>',
      summary: 'Check every chunk of an image against its digest',
      flags: [{ flags: '--repair', help: 'download damaged or missing chunks from other members' }],
      example: `fleetctl image verify --repair shop:v1
    exits with 1 if a chunk is damaged or missing and was not repaired`,
      load: async () => imageVerify,
    },
    {
      usage: 'export <image>',
      summary: 'Write an image and its signatures to a bundle file, for an offline host',
      flags: [
        { flags: '-o, --output <file>', help: 'the file to write, or - for standard output', required: true },
        {
          flags: '--since <image>',
          help: 'write only the changes since this base image, which the importing host must already have',
        },
        { flags: '--with-plan', help: 'include the newest signed plans that roll out the image' },
        {
          flags: '--bundle-format <1|2>',
          help: '1 is uncompressed, 2 is compressed (default: 2, or 1 if any host has run a fleetd too old for format 2)',
          parse: oneOf('1', '2'),
        },
      ],
      example: `fleetctl image export shop:v2 --since shop:v1 --with-plan -o /media/usb/shop-v2.bundle
    the bundle includes the fleet's policies; the importing host must belong to the same fleet`,
      load: async () => (await import('./bundles.ts')).imageExport,
    },
    {
      usage: 'import <file>',
      summary: "Import a bundle from a path on the daemon's host, and share its image with peers",
      example: `fleetctl image import /media/usb/shop-v2.bundle
    an interrupted import resumes; an included plan is started if it is for this host's group`,
      load: async () => (await import('./bundles.ts')).imageImport,
    },
    {
      usage: 'replicate <image>',
      summary: 'Replicate an image to several members, and wait for completion',
      flags: [
        {
          flags: '--copies <n>',
          help: 'the number of replicas, or 0 to stop replicating (default: 3)',
          parse: count,
        },
        { flags: '--detach', help: 'do not wait for the copies' },
      ],
      example: `fleetctl image replicate shop:v1 --copies 3
    replicas are spread across zones; a replica on a failed member is replaced within a minute`,
      load: async () => (await import('./index.ts')).imageReplicate,
    },
    {
      usage: 'pin <image>',
      summary: 'Protect an image on this host from removal until it is unpinned',
      example: 'fleetctl image pin shop:v1',
      load: async () => imagePin(true),
    },
    {
      usage: 'unpin <image>',
      summary: 'Allow an image to be removed to free disk space',
      example: 'fleetctl image unpin shop:v1',
      load: async () => imagePin(false),
    },
    {
      usage: 'rm <image>',
      summary: 'Remove an image from this host',
      example: `fleetctl image rm shop:v1
    fails if the image is running, kept for rollback, staged, pinned or being fetched;
    other hosts keep their copies, and chunks shared with other images stay`,
      load: async () => imageRemove,
    },
    {
      usage: 'gc',
      summary: 'Remove unreferenced chunks and, if space is short, the least used images',
      flags: [
        { flags: '--all', help: 'remove every image that this host does not need, even if there is enough free space' },
        { flags: '--dry-run', help: 'show what would be removed, and remove nothing' },
      ],
      example: `fleetctl image gc --all --dry-run
    fleetd also runs gc automatically every ten minutes, and when --quota or --min-free is reached`,
      load: async () => imageGc,
    },
    {
      usage: 'peers <image>',
      summary: 'Show which peers have an image, and the bytes exchanged with each',
      example: 'fleetctl image peers shop:v1',
      load: async () => imagePeers,
    },
  ],
}
