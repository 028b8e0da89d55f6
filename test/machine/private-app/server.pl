# Listens on each of the given ports of its private address, and answers every connection with the given name.
use strict;
use IO::Select;
use IO::Socket::INET;

my ($name, @ports) = @ARGV;
$SIG{PIPE} = 'IGNORE';
my $servers = IO::Select->new(map {
  IO::Socket::INET->new(LocalAddr => $ENV{FLEET_PRIVATE_ADDRESS}, LocalPort => $_, Listen => 16, ReuseAddr => 1)
    or die "cannot listen on port $_: $!"
} @ports);
while (1) {
  for my $server ($servers->can_read) {
    my $client = $server->accept or next;
    print $client "$name\n";
  }
}
