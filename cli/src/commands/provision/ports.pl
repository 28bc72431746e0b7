# Tests ports between hosts before anything is installed. Every Debian has these modules.
#
#   listen ADDRESS:PORT/PROTOCOL... prints those in use, then "ready", and answers until its input ends
#   probe ADDRESS:PORT/PROTOCOL...  prints those that do not answer
use strict;
use IO::Select;
use IO::Socket::INET;

$| = 1;
alarm 600;
my $word = 'swarmctl';

sub answers {
    my ($peer, $protocol) = split m{/}, shift;
    my $socket = IO::Socket::INET->new(PeerAddr => $peer, Proto => $protocol, Timeout => 5) or return 0;
    return 1 if $protocol eq 'tcp';
    for my $wait (0.5, 1.5, 3) {
        $socket->send($word);
        return defined $socket->recv(my $reply, 16) if IO::Select->new($socket)->can_read($wait);
    }
    return 0;
}

if (shift eq 'probe') {
    for my $target (@ARGV) {
        next if fork // die "fork: $!\n";
        print "$target\n" unless answers($target);
        exit;
    }
    1 while wait > 0;
    exit;
}

my $sockets = IO::Select->new(\*STDIN);
for (@ARGV) {
    my ($local, $protocol) = split m{/};
    my @tcp = $protocol eq 'tcp' ? (Listen => 16, ReuseAddr => 1) : ();
    my $socket = IO::Socket::INET->new(LocalAddr => $local, Proto => $protocol, @tcp);
    $socket ? $sockets->add($socket) : print "$_\n";
}
print "ready\n";
while (my ($socket) = $sockets->can_read) {
    last if fileno $socket == 0;
    if ($socket->socktype == SOCK_STREAM) {
        $socket->accept;
    } elsif (my $peer = recv $socket, my $request, 16, 0) {
        send $socket, 'ok', 0, $peer if $request eq $word;
    }
}
