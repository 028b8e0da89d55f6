# What all machines share. The name and the invite of each are in /var/lib/machine/fleetd.env.
group: machines
logFormat: pretty

layers:
  os:
    driver: machine
    slots: [PARTLABEL=root-a, PARTLABEL=root-b]
    boot: systemd-boot
