// The threads of C++ and of OpenMP, whose libraries make their own futex calls. The output does not depend on the schedule.
#include <barrier>
#include <future>
#include <iostream>
#include <map>
#include <memory>
#include <pthread.h>
#include <semaphore.h>
#include <thread>
#include <vector>

struct Shape {
	virtual ~Shape() = default;
	virtual std::string name() const = 0;
};

struct Polygon : Shape {
	int sides;
	explicit Polygon(int n) : sides(n) {}
	std::string name() const override { return std::to_string(sides) + " sides"; }
};

static std::unique_ptr<Shape> make(int sides) {
	if (sides < 3)
		throw std::invalid_argument("too few sides");
	return std::make_unique<Polygon>(sides);
}

static long fibonacci(int n) {
	long a, b;
	if (n < 2)
		return n;
#pragma omp task shared(a) if (n > 16)
	a = fibonacci(n - 1);
	b = fibonacci(n - 2);
#pragma omp taskwait
	return a + b;
}

struct Witness {
	~Witness() { std::cout << "unwound\n"; }
};

static void *wait_forever(void *semaphore) {
	Witness witness;
	sem_wait(static_cast<sem_t *>(semaphore));
	return nullptr;
}

// Canceling a thread that is inside a system call must unwind its stack through the signal frames, and run its destructors.
static void cancel_waiter() {
	sem_t never;
	sem_init(&never, 0, 0);
	pthread_t thread;
	pthread_create(&thread, nullptr, wait_forever, &never);
	std::this_thread::sleep_for(std::chrono::milliseconds(500));
	pthread_cancel(thread);
	pthread_join(thread, nullptr);
}

int main() {
	cancel_waiter();

	for (int sides = 0; sides < 7; sides++)
		try {
			std::cout << std::async(std::launch::async, make, sides).get()->name() << '\n';
		} catch (const std::exception &e) {
			std::cout << e.what() << '\n';
		}

	std::map<int, std::string> words;
	std::mutex mutex;
	std::atomic<long> phase;
	std::barrier meeting(4, [&]() noexcept { phase++, phase.notify_all(); });
	std::vector<std::jthread> threads;
	for (int i = 0; i < 4; i++)
		threads.emplace_back([&] {
			for (int round = 0; round < 5; round++, meeting.arrive_and_wait())
				std::lock_guard{mutex}, words[round] += "ab";
		});
	for (long seen; (seen = phase) < 5;)
		phase.wait(seen);
	for (auto &[round, word] : words)
		std::cout << round << ' ' << word << '\n';

	std::vector<long> squares(200000);
	long sum = 0;
#pragma omp parallel num_threads(4)
	{
#pragma omp for schedule(dynamic, 10000)
		for (long i = 0; i < 200000; i++)
			squares[i] = i * i;
#pragma omp for reduction(+ : sum)
		for (long i = 0; i < 200000; i++)
			sum += squares[199999 - i] % 1009;
#pragma omp single
		std::cout << sum << ' ' << fibonacci(22) << '\n';
	}
}
