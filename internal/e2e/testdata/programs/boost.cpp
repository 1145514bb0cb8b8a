// An ordinary Boost.Interprocess program. The server fills a container in shared memory with the numbers that the client sends
// through a message queue, and the client then adds them up.
#include <boost/interprocess/allocators/allocator.hpp>
#include <boost/interprocess/containers/vector.hpp>
#include <boost/interprocess/ipc/message_queue.hpp>
#include <boost/interprocess/managed_shared_memory.hpp>
#include <boost/interprocess/sync/named_semaphore.hpp>
#include <iostream>
#include <numeric>

using namespace boost::interprocess;
using numbers = vector<long, allocator<long, managed_shared_memory::segment_manager>>;

int main(int count, char **) {
	managed_shared_memory memory(open_or_create, "memory", 1 << 20);
	message_queue queue(open_or_create, "queue", 4, sizeof(long));
	named_semaphore finished(open_or_create, "finished", 0);
	numbers *all = memory.find_or_construct<numbers>("numbers")(memory.get_segment_manager());
	if (count > 1) {
		unsigned priority;
		message_queue::size_type size;
		for (long n; queue.receive(&n, sizeof n, size, priority), n >= 0;)
			all->push_back(n);
		finished.post();
		std::cout << "done" << std::endl;
		return 0;
	}
	for (long n = 1000; n >= -1; n--)
		queue.send(&n, sizeof n, 0);
	finished.wait();
	std::cout << std::accumulate(all->begin(), all->end(), 0L) << std::endl;
	return !(message_queue::remove("queue") && shared_memory_object::remove("memory") && named_semaphore::remove("finished"));
}
