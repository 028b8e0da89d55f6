name: guest
# A box is a tar archive, and box.img in it is the disk.
source: guest.box
run:
  # `snapshot=on` sends the guest's writes to a file in TMPDIR, so each start begins from the box as it was deployed.
  command: >-
    qemu-system-x86_64 -m 192 -display none -serial stdio -no-reboot
    -drive file=box.img,format=qcow2,if=virtio,snapshot=on
    -nic user,model=virtio-net-pci,hostfwd=tcp::8080-:80
  env: { TMPDIR: tmp }
  writable: [tmp]
  checks:
    - http: http://127.0.0.1:8080/
rollout: { minHealthy: 2s, deadline: 3m }
